//! Detects how an engine maps users and which limits it supports.

use bollard::models::SystemInfo;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EngineFacts {
    /// Whether the engine runs in a user namespace, so that its networks are not in the host's network namespace.
    pub(crate) rootless: bool,
    /// Whether this is Docker Desktop, which runs its containers in a VM.
    pub(crate) is_desktop: bool,
    /// Whether the engine remaps container UIDs to different host UIDs by default.
    pub(crate) remaps_users: bool,
    /// Whether the engine uses SELinux, which denies containers access to directories without the container label.
    pub(crate) selinux: bool,
    pub(crate) limits_memory: bool,
    pub(crate) limits_cpu: bool,
}

impl EngineFacts {
    pub(super) fn of(info: &SystemInfo) -> Self {
        // Options look like `name=userns` or `name=seccomp,profile=default`.
        let has = |wanted: &str| {
            let options = info.security_options.iter().flatten();
            let mut fields = options.flat_map(|option| option.split(','));
            fields.any(|field| field.strip_prefix("name=") == Some(wanted))
        };
        Self {
            rootless: has("rootless"),
            is_desktop: info.operating_system.as_deref() == Some("Docker Desktop"),
            remaps_users: has("userns"),
            selinux: has("selinux"),
            limits_memory: info.memory_limit.unwrap_or(true),
            limits_cpu: info.cpu_cfs_quota.unwrap_or(true),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(json: &str) -> EngineFacts {
        EngineFacts::of(&serde_json::from_str(json).unwrap())
    }

    #[test]
    fn parses_engine_info() {
        // The examples follow Docker's API reference for `GET /info`.
        let plain = facts(
            r#"{"MemoryLimit": true, "CpuCfsQuota": true, "CgroupVersion": "2", "SecurityOptions":
                ["name=apparmor", "name=seccomp,profile=default", "name=cgroupns"]}"#,
        );
        assert!(!plain.rootless && !plain.remaps_users && !plain.selinux);
        assert!(plain.limits_memory && plain.limits_cpu);
        let strict = facts(r#"{"SecurityOptions": ["name=selinux", "name=userns"]}"#);
        assert!(strict.selinux && strict.remaps_users && !strict.rootless);
        // The parent cgroup does not delegate the CPU controller.
        let rootless = facts(
            r#"{"MemoryLimit": true, "CpuCfsQuota": false, "SecurityOptions":
                ["name=seccomp,profile=builtin", "name=rootless"]}"#,
        );
        assert!(rootless.rootless && rootless.limits_memory && !rootless.limits_cpu);
    }
}
