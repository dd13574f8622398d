//! Bugs planted on purpose: they show that the simulator and the black-box test find bugs.
//!
//! A site in the code is one line: `if planted!(NoEpochFence) { … }`. Without the feature `active`
//! the condition is the constant `false` and the line compiles to nothing. With it,
//! `TRIREME_PLANTED_BUG` names the one bug that is active in a process, and [`plant`] sets that of
//! a thread (the simulator runs one world a thread).

#[cfg(all(feature = "active", not(debug_assertions), not(doc)))]
compile_error!("only the developer's build may have planted bugs, and never a release build");

mod list;

pub use list::{ALL, Bug, Finders};

/// Whether a bug is active here: `planted!(NoFsync)`.
#[macro_export]
macro_rules! planted {
    ($bug:ident) => {
        $crate::is_planted($crate::Bug::$bug)
    };
}

/// Panics at work on a marked object, whose name ends with `panic-in-<site>`:
/// `planted_panic!("view", name)`.
#[macro_export]
macro_rules! planted_panic {
    ($site:literal, $name:expr) => {
        if $crate::planted!(MarkedObjectsPanic) && $name.ends_with(concat!("panic-in-", $site)) {
            panic!(concat!("planted in a ", $site));
        }
    };
}

/// The environment variable that names the bug of a process; `none` for a process without.
pub const VARIABLE: &str = "TRIREME_PLANTED_BUG";

/// Whether this build has planted bugs at all.
pub const ACTIVE: bool = cfg!(feature = "active");

#[cfg(not(feature = "active"))]
mod active {
    use crate::Bug;

    /// Plants no bug.
    ///
    /// # Panics
    /// When it is asked for one: a run without the bug would prove nothing.
    pub fn plant(bug: Option<Bug>) {
        assert!(bug.is_none(), "this build has no planted bugs: use ./x");
    }

    /// Never: this build has no planted bugs.
    #[inline(always)]
    pub const fn is_planted(_bug: Bug) -> bool {
        false
    }

    /// Never: this build has no planted bugs.
    #[inline(always)]
    pub const fn one_in(_n: u64) -> bool {
        false
    }
}

#[cfg(feature = "active")]
mod active {
    use std::cell::Cell;
    use std::sync::OnceLock;

    use crate::{Bug, VARIABLE};

    thread_local! {
        static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
        static DRAWS: Cell<u64> = const { Cell::new(0) };
    }

    static OF_PROCESS: OnceLock<Option<Bug>> = OnceLock::new();

    /// The bug of this process, by its environment.
    ///
    /// # Panics
    /// When the variable names no bug: a run without the bug would prove nothing.
    pub fn of_process() -> Option<Bug> {
        *OF_PROCESS.get_or_init(|| {
            let name =
                std::env::var(VARIABLE).ok().filter(|name| !name.is_empty() && name != "none")?;
            Some(Bug::named(&name).unwrap_or_else(|| panic!("{VARIABLE}={name} names no bug")))
        })
    }

    /// Plants a bug for this thread, or none.
    pub fn plant(bug: Option<Bug>) {
        PLANTED.set(bug);
        DRAWS.set(0);
    }

    /// Whether a bug is active on this thread.
    pub fn is_planted(bug: Bug) -> bool {
        PLANTED.get() == Some(bug) || of_process() == Some(bug)
    }

    /// True now and then, by a count of the thread: for bugs that do not show every time.
    pub fn one_in(n: u64) -> bool {
        let draw = DRAWS.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
        DRAWS.set(draw);
        let mixed = (draw ^ (draw >> 31)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (mixed ^ (mixed >> 29)).is_multiple_of(n)
    }
}

pub use active::*;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bugs_have_unique_names_and_a_test_that_finds_them() {
        for bug in ALL {
            assert_eq!(Bug::named(bug.name()), Some(*bug));
            let finders = bug.finders();
            let is_found = finders.model
                || finders.real
                || finders.script.is_some()
                || finders.managers.is_some()
                || finders.jepsen
                || finders.crate_test;
            assert!(is_found, "no test looks for {}", bug.name());
        }
        let of_sim = ALL
            .iter()
            .filter(|bug| bug.finders().model || bug.finders().managers.is_some())
            .count();
        assert!(of_sim >= 24, "only {of_sim} bugs for the simulator");
    }

    #[test]
    #[cfg(feature = "active")]
    fn one_bug_is_active_at_a_time() {
        plant(Some(Bug::NoFsync));
        assert!(planted!(NoFsync) && !planted!(NoEpochFence));
        plant(None);
        assert!(!planted!(NoFsync));
    }
}
