//! Determines which object an operation uses, independently of the checkers.
//!
//! A history either has a key field, wraps every value as `[key value]`, or has no keys. To distinguish the last two
//! cases, the verifier tries both interpretations and drops the one that contradicts an operation.

use crate::history::stream::{Shape, Symbol, Token, Value, known};

/// The data of a history event, kept until its operation completes.
#[derive(Clone)]
pub(super) struct EntryData {
    pub place: u64,
    pub function: Option<Symbol>,
    pub key: Option<Vec<Token>>,
    pub value: Vec<Token>,
    pub swapped: Option<bool>,
    /// Whether the value is just a status such as `ok`.
    pub is_status: bool,
}

impl EntryData {
    pub fn value(&self) -> Value<'_> {
        Value::over(&self.value)
    }

    pub fn key(&self) -> Option<Value<'_>> {
        self.key.as_deref().map(Value::over)
    }

    /// Rewrites an update of the form `[key old new]` as `[key [old new]]`.
    pub fn with_pairs(mut self) -> EntryData {
        let updates = matches!(self.function, Some(known::CAS | known::SWAP));
        let is_list = matches!(self.value.first(), Some(Token::Open(Shape::Sequence, _)));
        let parts: Vec<Value<'_>> = self.value().parts().into_iter().flatten().collect();
        if let (true, true, None, [key, old, new]) = (updates, is_list, &self.key, &parts[..]) {
            let pair = [old.tokens(), new.tokens()].concat();
            let open = |length: usize| [Token::Open(Shape::Sequence, length as u32)];
            let combined = [key.tokens(), &open(pair.len()), &pair].concat();
            self.value = [&open(combined.len())[..], &combined].concat();
        }
        self
    }
}

/// Returns the object of a transaction, if the history specifies one, and its steps.
pub(super) fn object_and_steps<'a>(
    field: Option<Value<'a>>,
    payload: Value<'a>,
) -> (Option<Value<'a>>, Value<'a>) {
    if field.is_some() {
        return (field, payload);
    }
    let names_a_step = |value: Value<'_>| {
        let first = value.parts().and_then(|mut parts| parts.next());
        let names = [known::R, known::READ, known::W, known::WRITE, known::APPEND];
        let named = first.and_then(Value::name);
        matches!(value.token(), Token::Open(Shape::Sequence, _))
            && named.is_some_and(|name| names.contains(&name))
    };
    let Some([object, steps]) = payload.pair().filter(|[first, _]| !names_a_step(*first)) else {
        return (None, payload);
    };
    let is_list = matches!(steps.token(), Token::Open(Shape::Sequence, _));
    let all = || steps.parts().into_iter().flatten().all(names_a_step);
    if steps.is_nil() || is_list && all() {
        (Some(object), steps)
    } else {
        (None, payload)
    }
}

/// Whether the values of a history contain keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueForm {
    WithKeys,
    Alone,
}

/// An interpretation of a history's values: whether they contain keys, and whether they have the form
/// `[version value]`.
#[derive(Clone, Copy)]
pub(super) struct Interpretation {
    pub meant: ValueForm,
    pub versions: bool,
}

const fn way(form: ValueForm, versions: bool) -> Interpretation {
    Interpretation {
        meant: form,
        versions,
    }
}

/// All interpretations to try. Versions apply only to registers. `multi-register` values are never `[key value]`,
/// because each transaction step names its own key.
pub(super) const INTERPRETATIONS: [Interpretation; 4] = [
    way(ValueForm::Alone, false),
    way(ValueForm::WithKeys, false),
    way(ValueForm::WithKeys, true),
    way(ValueForm::Alone, true),
];

/// The key of an operation, its request without the key, and its response.
pub(super) type Split<'a> = (Value<'a>, Value<'a>, Option<Value<'a>>);

/// Splits an operation into its key, request and response, and also returns whether the response has a version. Returns
/// `None` if the operation contradicts the interpretation `way`. `is_final` is whether it was acknowledged.
pub(super) fn split<'a>(
    way: Interpretation,
    model: &str,
    request: &'a EntryData,
    response: Option<&'a EntryData>,
    is_final: bool,
) -> Option<(Split<'a>, bool)> {
    if !way.versions {
        return Some((
            split_key(way.meant, model, request, response, is_final)?,
            false,
        ));
    }
    let (key, input, output) = match (way.meant, request.key()) {
        (ValueForm::Alone, None) => (Value::NIL, request.value(), response.map(EntryData::value)),
        _ => split_key(way.meant, model, request, response, is_final)?,
    };
    if way.meant == ValueForm::WithKeys && key.is_nil() {
        return None;
    }
    let input = match input.pair() {
        Some([version, value]) => version.is_nil().then_some(value)?,
        None => input,
    };
    let Some(returned) = output.filter(|returned| is_final && !returned.is_nil()) else {
        return Some(((key, input, output), false));
    };
    let [version, value] = returned.pair()?;
    let repeats = request.function != Some(known::WRITE) || input.is_nil() || input == value;
    let is_version = version.is_nil() || version.int().is_some();
    (repeats && is_version).then_some(((key, input, Some(value)), !version.is_nil()))
}

fn split_key<'a>(
    form: ValueForm,
    model: &str,
    request: &'a EntryData,
    response: Option<&'a EntryData>,
    is_final: bool,
) -> Option<Split<'a>> {
    let name = request.function;
    let (input, output) = (request.value(), response.map(EntryData::value));
    if let Some(key) = request.key() {
        return Some((key, input, output));
    }
    let brings_nothing = matches!(
        name,
        Some(
            known::READ
                | known::SIZE
                | known::GET
                | known::DELETE
                | known::DEQUEUE
                | known::DRAIN
                | known::ACQUIRE
                | known::RELEASE
        )
    );
    let is_map = model == "kv-map";
    let is_alone = !input.is_nil() && input.pair().is_none();
    if form == ValueForm::Alone {
        let names_a_key = match (name, input.pair()) {
            (Some(known::GET), None) => is_map && is_alone && output != Some(input),
            (Some(known::DELETE), None) => is_map && is_alone,
            // A compare-and-set of a non-pair and a pair must be `[key [old new]]`. If it were `[old new]` on a
            // register that holds pairs, `old` would be a pair or `nil`.
            (Some(known::CAS), Some([first, second])) => {
                second.pair().is_some() && first.pair().is_none() && !first.is_nil()
            }
            // A request `[a b]` with the response `[a true]` or `[a false]` shows that `a` is a key.
            (Some(known::ADD | known::REMOVE | known::CONTAINS), Some([first, second])) => {
                let returned = output.and_then(Value::pair);
                returned.is_some_and(|[same, result]| {
                    first == same && second != result && matches!(result.token(), Token::Bool(_))
                })
            }
            (Some(known::SWAP), Some([first, second])) => {
                let returned = output.and_then(Value::pair);
                returned.is_some_and(|[same, result]| {
                    first == same && second != result && result.pair().is_some()
                })
            }
            (_, Some([_, second])) => brings_nothing && second.is_nil(),
            _ => false,
        };
        return (!names_a_key).then_some((Value::NIL, input, output));
    }
    let may_omit_value = match name {
        Some(known::GET | known::DELETE) => is_map,
        _ => model == "mutex",
    };
    let [key, rest] = match input.pair() {
        Some(pair) => pair,
        None if may_omit_value && is_alone => [input, Value::NIL],
        None => return None,
    };
    let Some(returned) = output else {
        return Some((key, rest, None));
    };
    let Some([front, back]) = returned.pair() else {
        return Some((key, rest, output));
    };
    let is_full_pair = match name {
        Some(known::SWAP) => back.pair().is_some(),
        Some(known::READ) if model == "set" => back.is_nil() || back.parts().is_some(),
        Some(known::DRAIN) => !matches!(back.token(), Token::Int(_)),
        _ => true,
    };
    match (is_full_pair, front == key) {
        (true, true) => Some((key, rest, Some(back))),
        // The response has a different key than the request, which contradicts this interpretation.
        (true, false) if brings_nothing && is_final => None,
        _ => Some((key, rest, output)),
    }
}
