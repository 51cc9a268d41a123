//! Tests of a single virtual router against each rule of RFC 9568 §6.4, without a redundancy group or cluster.

#![expect(clippy::unwrap_used, reason = "tests")]

use std::net::IpAddr;
use std::time::Duration;

use types::{Instant, Vrid};
use vrrp_machine::RouterAction::{Advertise, Announce};
use vrrp_machine::{
    Advert, AdvertInterval, Family, Priority, RouterAction, RouterEvent, RouterPlan, RouterState,
    VirtualRouter,
};

const SECOND: Duration = Duration::from_secs(1);
const LOCAL_PRIORITY: u8 = 100;

/// RFC 9568 §6.4.1: the address owner becomes Active at startup without waiting.
#[test]
fn address_owner_advertises_announces_and_is_active_at_startup() {
    let mut router = new_router(255, false);
    let actions = router.handle(RouterEvent::Startup, at_ms(0));
    assert_eq!(actions, [Advertise(Priority::ADDRESS_OWNER), Announce]);
    assert_eq!(router.state(), active_with_next_advert_at(at_ms(1_000)));
}

/// §6.4.1: a router other than the owner first waits for its own down interval.
#[test]
fn non_owner_starts_as_backup_and_waits_for_its_down_interval() {
    let mut router = new_router(LOCAL_PRIORITY, false);
    assert_eq!(router.handle(RouterEvent::Startup, at_ms(0)), []);
    assert_eq!(
        router.state(),
        backup_with_down_timer_at(at_ms(0) + down_interval(SECOND))
    );
}

/// RFC 9568 §6.4.2: a Backup sends nothing when it shuts down.
#[test]
fn a_backup_shuts_down_silently() {
    let mut router = backup_router(LOCAL_PRIORITY, false);
    assert_eq!(router.handle(RouterEvent::Shutdown, at_ms(5)), []);
    assert_eq!(router.state(), RouterState::Initialize);
    assert_eq!(router.next_deadline(), None);
}

/// RFC 9568 §6.4.2: a Backup becomes Active when its `Active_Down_Timer` fires.
#[test]
fn a_backup_becomes_active_when_the_down_timer_fires_and_not_before() {
    let mut router = backup_router(LOCAL_PRIORITY, false);
    let due = at_ms(0) + down_interval(SECOND);
    let just_before = Instant::from_nanos(due.as_nanos() - 1);
    assert_eq!(router.handle(RouterEvent::Tick, just_before), []);
    assert_eq!(
        router.handle(RouterEvent::Tick, due),
        [Advertise(Priority::from_advert(LOCAL_PRIORITY)), Announce]
    );
    assert_eq!(router.state(), active_with_next_advert_at(due + SECOND));
}

/// §6.4.2: when the Active router resigns, a Backup waits its skew time and no more.
#[test]
fn a_backup_takes_over_one_skew_time_after_the_active_router_resigns() {
    let mut router = backup_router(LOCAL_PRIORITY, false);
    receive_advert(&mut router, 200, HIGHER_ADDRESS, at_ms(0));
    assert_eq!(
        receive_advert(&mut router, 0, HIGHER_ADDRESS, at_ms(500)),
        []
    );
    let takeover = at_ms(500) + SECOND * (256 - 100) / 256;
    assert_eq!(router.next_deadline(), Some(takeover));
    assert_eq!(router.handle(RouterEvent::Tick, takeover).len(), 2);
}

/// RFC 9568 §6.4.2: a Backup adopts the Active router's interval, and computes its skew time and down interval from it.
#[test]
fn backup_computes_its_timers_from_the_active_routers_interval() {
    let mut router = backup_router(LOCAL_PRIORITY, false);
    router.handle(
        RouterEvent::AdvertReceived(make_advert(200, HIGHER_ADDRESS, 10)),
        at_ms(100),
    );
    let fast = Duration::from_millis(100);
    assert_eq!(
        router.state(),
        backup_with_down_timer_at(at_ms(100) + down_interval(fast))
    );
    receive_advert_with_interval(&mut router, 0, HIGHER_ADDRESS, 10, at_ms(200));
    assert_eq!(
        router.state(),
        backup_with_down_timer_at(at_ms(200) + fast * (256 - 100) / 256)
    );
}

/// §6.4.2: with `Preempt_Mode` false, any Active router keeps this one Backup.
#[test]
fn backup_without_preemption_accepts_lower_priority_adverts() {
    let mut router = backup_router(LOCAL_PRIORITY, false);
    receive_advert(&mut router, 1, LOWER_ADDRESS, at_ms(700));
    assert_eq!(
        router.state(),
        backup_with_down_timer_at(at_ms(700) + down_interval(SECOND))
    );
}

/// §6.4.2: with `Preempt_Mode` true, a lower priority is discarded and an equal one is accepted.
#[test]
fn preempting_backup_discards_only_lower_priority_adverts() {
    let mut router = backup_router(LOCAL_PRIORITY, true);
    receive_advert(&mut router, LOCAL_PRIORITY - 1, HIGHER_ADDRESS, at_ms(700));
    assert_eq!(
        router.state(),
        backup_with_down_timer_at(at_ms(0) + down_interval(SECOND))
    );
    receive_advert(&mut router, LOCAL_PRIORITY, LOWER_ADDRESS, at_ms(800));
    assert_eq!(
        router.state(),
        backup_with_down_timer_at(at_ms(800) + down_interval(SECOND))
    );
}

/// §6.4.3: Shutdown notifies the Backups with priority 0.
#[test]
fn an_active_router_that_shuts_down_sends_priority_zero() {
    let mut router = active_router(LOCAL_PRIORITY);
    assert_eq!(
        router.handle(RouterEvent::Shutdown, at_ms(9_000)),
        [Advertise(Priority::RELEASE_ACTIVE_ROLE)]
    );
    assert_eq!(router.state(), RouterState::Initialize);
}

/// §6.4.3: `Adver_Timer` fires; the schedule does not drift when the timer is handled late.
#[test]
fn active_router_advertises_on_schedule_without_drift() {
    let mut router = active_router(LOCAL_PRIORITY);
    let RouterState::Active { adver_at } = router.state() else {
        panic!("not Active");
    };
    let served = adver_at + Duration::from_millis(3);
    assert_eq!(
        router.handle(RouterEvent::Tick, served),
        [Advertise(Priority::from_advert(LOCAL_PRIORITY))]
    );
    assert_eq!(router.next_deadline(), Some(adver_at + SECOND));
    // After a long stall the schedule restarts, without a burst for the missed advertisements.
    let awake = adver_at + SECOND * 10;
    assert_eq!(router.handle(RouterEvent::Tick, awake).len(), 1);
    assert_eq!(router.next_deadline(), Some(awake + SECOND));
}

/// RFC 9568 §6.4.3: an Active router advertises at once when another router sends priority 0.
#[test]
fn active_router_advertises_at_once_after_receiving_priority_zero() {
    let mut router = active_router(LOCAL_PRIORITY);
    assert_eq!(
        receive_advert(&mut router, 0, HIGHER_ADDRESS, at_ms(9_000)),
        [Advertise(Priority::from_advert(LOCAL_PRIORITY))]
    );
    assert_eq!(router.state(), active_with_next_advert_at(at_ms(10_000)));
}

/// RFC 9568 §6.4.3: an Active router yields to a greater priority, or to a greater address at equal priority.
#[test]
fn active_router_yields_to_a_higher_priority_or_address() {
    for (priority, source) in [
        (LOCAL_PRIORITY + 1, LOWER_ADDRESS),
        (LOCAL_PRIORITY, HIGHER_ADDRESS),
    ] {
        let mut router = active_router(LOCAL_PRIORITY);
        assert_eq!(
            receive_advert_with_interval(&mut router, priority, source, 20, at_ms(9_000)),
            []
        );
        let adopted = Duration::from_millis(200);
        assert_eq!(
            router.state(),
            backup_with_down_timer_at(at_ms(9_000) + down_interval(adopted))
        );
    }
}

/// RFC 9568 §6.4.3: an Active router that wins against a received advertisement advertises at once to notify the loser.
#[test]
fn active_router_advertises_at_once_after_an_advert_from_a_lower_ranked_router() {
    for (priority, source) in [
        (LOCAL_PRIORITY - 1, HIGHER_ADDRESS),
        (LOCAL_PRIORITY, LOWER_ADDRESS),
    ] {
        let mut router = active_router(LOCAL_PRIORITY);
        assert_eq!(
            receive_advert(&mut router, priority, source, at_ms(9_000)),
            [Advertise(Priority::from_advert(LOCAL_PRIORITY))]
        );
        assert_eq!(router.state(), active_with_next_advert_at(at_ms(10_000)));
    }
}

/// Events that RFC 9568 §6.4 does not list for a state are ignored.
#[test]
fn events_that_do_not_apply_to_a_state_are_ignored() {
    let received = RouterEvent::AdvertReceived(make_advert(200, HIGHER_ADDRESS, 100));
    for event in [
        RouterEvent::Shutdown,
        RouterEvent::Tick,
        received,
        RouterEvent::Withdraw,
        RouterEvent::Yield,
    ] {
        let mut fresh = new_router(LOCAL_PRIORITY, false);
        assert_eq!(fresh.handle(event, at_ms(1)), []);
        assert_eq!(fresh.state(), RouterState::Initialize);
    }
    for event in [RouterEvent::Startup, RouterEvent::Promote] {
        let mut router = active_router(LOCAL_PRIORITY);
        let before = router.state();
        assert_eq!(router.handle(event, at_ms(9_000)), []);
        assert_eq!(router.state(), before);
    }
}

/// A virtual router handles the redundancy group's extension events, which are not in RFC 9568.
#[test]
fn promote_withdraw_and_yield_events_change_the_router_state() {
    let mut router = backup_router(LOCAL_PRIORITY, false);
    assert_eq!(
        router.handle(RouterEvent::Promote, at_ms(5)),
        [Advertise(Priority::from_advert(LOCAL_PRIORITY)), Announce]
    );
    assert_eq!(
        router.handle(RouterEvent::Withdraw, at_ms(6)),
        [Advertise(Priority::RELEASE_ACTIVE_ROLE)]
    );
    assert_eq!(
        router.state(),
        backup_with_down_timer_at(at_ms(6) + down_interval(SECOND))
    );
    router.handle(RouterEvent::Promote, at_ms(7));
    assert_eq!(router.handle(RouterEvent::Yield, at_ms(8)), []);
    assert_eq!(
        router.state(),
        backup_with_down_timer_at(at_ms(8) + down_interval(SECOND))
    );
}

const LOWER_ADDRESS: &str = "192.0.2.1";
const LOCAL_ADDRESS: &str = "192.0.2.2";
const HIGHER_ADDRESS: &str = "192.0.2.3";

fn at_ms(millis: u64) -> Instant {
    Instant::START + Duration::from_millis(millis)
}

/// The `Active_Down_Interval` at priority 100, computed independently: three intervals plus the skew time.
fn down_interval(interval: Duration) -> Duration {
    interval * 3 + interval * 156 / 256
}

const fn backup_with_down_timer_at(active_down_at: Instant) -> RouterState {
    RouterState::Backup { active_down_at }
}

const fn active_with_next_advert_at(adver_at: Instant) -> RouterState {
    RouterState::Active { adver_at }
}

fn new_router(priority: u8, preempt_mode: bool) -> VirtualRouter {
    VirtualRouter::new(RouterPlan {
        vrid: Vrid::new(51).unwrap(),
        family: Family::V4,
        priority: Priority::from_advert(priority),
        interval: AdvertInterval::DEFAULT,
        preempt_mode,
        source: parse_ip(LOCAL_ADDRESS),
    })
}

fn backup_router(priority: u8, preempt_mode: bool) -> VirtualRouter {
    let mut router = new_router(priority, preempt_mode);
    router.handle(RouterEvent::Startup, at_ms(0));
    router
}

fn active_router(priority: u8) -> VirtualRouter {
    let mut router = backup_router(priority, false);
    router.handle(RouterEvent::Tick, at_ms(8_000));
    router
}

fn parse_ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn make_advert(priority: u8, source: &str, centiseconds: u16) -> Advert {
    Advert {
        priority: Priority::from_advert(priority),
        interval: AdvertInterval::from_centiseconds(centiseconds).unwrap(),
        source: parse_ip(source),
    }
}

fn receive_advert(
    router: &mut VirtualRouter,
    priority: u8,
    source: &str,
    now: Instant,
) -> Vec<RouterAction> {
    receive_advert_with_interval(router, priority, source, 100, now)
}

fn receive_advert_with_interval(
    router: &mut VirtualRouter,
    priority: u8,
    source: &str,
    centiseconds: u16,
    now: Instant,
) -> Vec<RouterAction> {
    router.handle(
        RouterEvent::AdvertReceived(make_advert(priority, source, centiseconds)),
        now,
    )
}
