//! The kinds of plan features. The label of a feature is the prefix of its kind, a space and a value.

/// Defines the kinds together with their prefixes, which ledgers store.
macro_rules! kinds {
    ($($kind:ident = $prefix:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum FeatureKind {
            $($kind,)*
        }

        impl FeatureKind {
            const ALL: &[Self] = &[$(Self::$kind,)*];

            pub fn prefix(self) -> &'static str {
                match self {
                    $(Self::$kind => $prefix,)*
                }
            }
        }
    };
}

kinds! {
    Release = "release",
    Encryption = "encryption",
    Runtime = "runtime",
    Nodes = "nodes",
    Kms = "kms",
    Variant = "variant",
    Groups = "groups",
    Leaders = "leaders",
    Snapshots = "snapshots",
    Workload = "workload",
    Target = "clients at",
    Values = "values",
    Load = "load",
    State = "store",
    Fault = "fault",
    Step = "step",
    Trigger = "trigger",
    LongFault = "long",
    FaultSetting = "setting",
    StepsDuring = "steps during",
    Event = "brings",
}

impl FeatureKind {
    /// Returns the kind and the value of a label.
    pub fn split(label: &str) -> Option<(FeatureKind, &str)> {
        Self::ALL
            .iter()
            .find_map(|kind| Some((*kind, kind.value(label)?)))
    }

    /// Returns the value of a label, if it is of this kind.
    pub(crate) fn value(self, label: &str) -> Option<&str> {
        label.strip_prefix(self.prefix())?.strip_prefix(' ')
    }
}
