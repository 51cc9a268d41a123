//! Times HTTP connections to the lab's server, one after the other.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::topology::pair_witness::SERVER;
use runtime::Clock;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Opens connections for `seconds`. Each is timed from `connect` until both ends have closed it.
pub(super) fn median_and_p99_us(seconds: u8) -> Result<(f64, f64)> {
    let clock = Clock::start();
    let end = clock.now() + Duration::from_secs(seconds.into());
    let mut times = Vec::new();
    while clock.now() < end {
        let start = clock.now();
        fetch_page().context("a connection through the router failed")?;
        times.push(clock.now().saturating_since(start));
    }
    times.sort_unstable();
    let percentile =
        |percent: usize| Some(times.get(times.len() * percent / 100)?.as_secs_f64() * 1e6);
    percentile(50)
        .zip(percentile(99))
        .context("no connection was opened")
}

fn fetch_page() -> Result<()> {
    let mut stream = TcpStream::connect_timeout(&(SERVER, 80).into(), TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    let mut response = Vec::with_capacity(1_024);
    stream.read_to_end(&mut response)?;
    ensure!(
        response.ends_with(b"\r\n\r\nok"),
        "the response is incomplete"
    );
    Ok(())
}
