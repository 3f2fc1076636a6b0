//! The CPU architectures for which packages are made, and the tools that handle the programs of another architecture.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail};

use crate::package::{self, Need};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Architecture {
    Amd64,
    Arm64,
}

impl Architecture {
    pub const HOST: Self = if cfg!(target_arch = "aarch64") { Self::Arm64 } else { Self::Amd64 };

    pub fn parse(name: &str) -> Result<Self> {
        match name {
            "amd64" | "x86_64" => Ok(Self::Amd64),
            "arm64" | "aarch64" => Ok(Self::Arm64),
            _ => bail!("unknown architecture {name}: use amd64 or arm64"),
        }
    }

    /// The name that Linux, Rust, rpm and qemu use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64",
            Self::Arm64 => "aarch64",
        }
    }

    /// The name that Debian and container images use.
    pub fn debian(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }

    /// Rust's target triple.
    pub fn target(self) -> String {
        format!("{}-unknown-linux-gnu", self.name())
    }

    /// Returns the name of a GNU tool, such as `strip`, for this architecture.
    pub fn tool(self, name: &str) -> String {
        if self == Self::HOST { name.to_owned() } else { format!("{}-linux-gnu-{name}", self.name()) }
    }

    /// Returns a command that runs a program of this architecture. Libraries are those of the cross compiler.
    pub fn command(self, program: &Path) -> Command {
        if self == Self::HOST {
            return Command::new(program);
        }
        let mut emulator = Command::new(format!("qemu-{}-static", self.name()));
        emulator.arg("-L").arg(format!("/usr/{}-linux-gnu", self.name())).arg(program);
        emulator
    }

    /// The packages with `strip` and the emulator of [`Self::command`].
    pub fn pack_tools(self) -> &'static [Need] {
        match self {
            _ if self == Self::HOST => &[],
            Self::Amd64 => package::PACK_AMD64,
            Self::Arm64 => package::PACK_ARM64,
        }
    }

    pub fn cross_compiler(self) -> &'static [Need] {
        match self {
            Self::Amd64 => package::AMD64,
            Self::Arm64 => package::ARM64,
        }
    }
}
