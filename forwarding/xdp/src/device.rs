//! The slot, attach mode and redirect capability of a device.

/// A device that takes part.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct DevicePlace {
    pub(crate) ifindex: u32,
    pub(crate) number: u8,
    pub(crate) mode: Mode,
}

impl DevicePlace {
    /// The kernel's number for the device.
    pub const fn ifindex(&self) -> u32 {
        self.ifindex
    }

    /// How the program stands there.
    pub const fn mode(&self) -> Mode {
        self.mode
    }
}

/// The XDP attach mode: native or generic.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Mode {
    /// In the driver, before the kernel has made anything of a frame.
    Driver,
    /// Behind the driver, on the kernel's own buffers: slower, on every device.
    Generic,
}

impl Mode {
    /// The word operators read.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Driver => "xdp",
            Self::Generic => "xdp-generic",
        }
    }
}

/// What the program may send to a device.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Takes {
    /// Frames from everywhere.
    All,
    /// Those that came in with [`Mode::Generic`]. Others would vanish there, so they go to a session processor.
    Generic,
}
