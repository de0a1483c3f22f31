//! Converts YAML to JSON text as `sigs.k8s.io/yaml` does, which kubectl and Helm use.
//!
//! Rust's YAML libraries implement YAML 1.2, in which `0644` and `on` mean something else, so this module resolves
//! scalars itself. It produces text, whose memory is its length. Duplicate keys stay, and the JSON parser keeps the last.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crds::ManifestBundle;
use serde_json::Value;
use serde_saphyr::granit_parser::{ErrorKind, Event, Options, Parser, ScalarStyle, StrInput, Tag};

use crate::error::Error;

/// Bounds the recursion. The deepest common CRDs have 40 levels.
const MAX_DEPTH: usize = 100;
/// Anchors and aliases may copy this many bytes, plus [`COPY_FACTOR`] times the input, so that time stays linear.
const COPY_ALLOWANCE: usize = 64 * 1024;
const COPY_FACTOR: usize = 10;
/// The memory of an anchor, a merged mapping or a key's spelling, beyond its text.
const COPY_OVERHEAD: usize = 64;

/// The documents of a YAML stream, each with its first line.
pub(crate) struct Documents<'a> {
    parser: Parser<'a, StrInput<'a>>,
    /// The text that `parser` reads, and the text after it. See [`split_at_byte_order_mark`].
    part: &'a str,
    rest: &'a str,
    /// The number of lines before `part`.
    line_offset: usize,
    line: usize,
    anchors: BTreeMap<usize, String>,
    /// The bytes that the current document has taken.
    size: usize,
    copy_budget: usize,
}

impl Iterator for Documents<'_> {
    type Item = Result<(usize, String), Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read_document().map_err(|error| error.on_line(self.line)).transpose()
    }
}

impl<'a> Documents<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        let (part, rest) = split_at_byte_order_mark(text);
        Self {
            parser: create_parser(part),
            part,
            rest,
            line_offset: 0,
            line: 1,
            anchors: BTreeMap::new(),
            size: 0,
            copy_budget: COPY_ALLOWANCE + COPY_FACTOR * text.len(),
        }
    }

    fn read_document(&mut self) -> Result<Option<(usize, String)>, Error> {
        self.anchors = BTreeMap::new();
        self.size = 0;
        loop {
            match self.next_event()? {
                Event::StreamEnd if self.rest.is_empty() => return Ok(None),
                Event::StreamEnd => {
                    self.line_offset += self.part.matches('\n').count();
                    (self.part, self.rest) = split_at_byte_order_mark(self.rest);
                    self.parser = create_parser(self.part);
                }
                Event::StreamStart | Event::DocumentStart(..) | Event::DocumentEnd => {}
                event => return Ok(Some((self.line, self.read_node(event, 0)?))),
            }
        }
    }

    fn next_event(&mut self) -> Result<Event<'a>, Error> {
        match self.parser.next() {
            None => Ok(Event::StreamEnd),
            Some(Ok((event, span))) => {
                self.line = self.line_offset + span.start.line();
                Ok(event)
            }
            Some(Err(error)) => {
                self.line = self.line_offset + error.marker().line();
                let cause = match error.kind() {
                    ErrorKind::UnexpectedCharacter { .. } => "unexpected character".to_owned(),
                    kind => kind.to_string(),
                };
                Err(Error::Invalid(format!("invalid YAML: {cause}{}", self.advise_on_pasted_text())))
            }
        }
    }

    /// Names what a copy from a page has left on the current line or the one before. No error quotes a line, which may be secret.
    fn advise_on_pasted_text(&self) -> String {
        let lines = self.part.lines().zip(self.line_offset + 1..=self.line);
        let advice = lines.filter(|(_, number)| number + 1 >= self.line).find_map(|(line, number)| {
            if line.starts_with("```") {
                return Some(format!("; remove the Markdown code fence on line {number}"));
            }
            let in_place_of_space =
                line.trim_start_matches([' ', '-']).starts_with('\u{a0}') || line.contains(":\u{a0}");
            in_place_of_space.then(|| format!("; replace the non-breaking space on line {number} with a space"))
        });
        advice.unwrap_or_default()
    }

    /// Returns the first event of a collection's next child, or `None` at its end.
    fn next_child(&mut self) -> Result<Option<Event<'a>>, Error> {
        Ok(Some(self.next_event()?).filter(|event| !matches!(event, Event::SequenceEnd | Event::MappingEnd)))
    }

    fn read_node(&mut self, event: Event<'a>, depth: usize) -> Result<String, Error> {
        if depth > MAX_DEPTH {
            return Err(Error::TooLarge("the document is nested more than 100 levels deep"));
        }
        self.charge(1)?;
        let anchor = event.anchor_id();
        let json = match event {
            Event::Scalar(text, style, _, tag) => {
                let json = convert_scalar(&text, style, tag.as_deref())?;
                self.charge(json.len())?;
                json
            }
            Event::Alias(id) => {
                let json = self.anchors.get(&id).cloned().ok_or_else(|| Error::invalid("an anchor contains itself"))?;
                self.charge_copy(json.len())?;
                json
            }
            Event::SequenceStart(..) => {
                let mut json = "[".to_owned();
                while let Some(event) = self.next_child()? {
                    push_item(&mut json, &self.read_node(event, depth + 1)?);
                }
                json + "]"
            }
            Event::MappingStart(..) => self.read_mapping(depth + 1)?,
            _ => return Err(Error::invalid("invalid YAML: expected a value")),
        };
        if let Some(id) = anchor {
            self.charge_copy(json.len() + COPY_OVERHEAD)?;
            self.anchors.insert(id, json.clone());
        }
        Ok(json)
    }

    fn read_mapping(&mut self, depth: usize) -> Result<String, Error> {
        let mut json = "{".to_owned();
        let (mut kinds, mut metadata) = (0, 0);
        let mut spellings = BTreeMap::new();
        while let Some(event) = self.next_child()? {
            if matches!(event.scalar(), Some(("<<", ScalarStyle::Plain))) {
                self.merge_into(&mut json, depth)?;
                continue;
            }
            let spelling = event.scalar().map(|(text, _)| text.to_owned());
            let key = self.read_node(event, depth)?;
            kinds += usize::from(key == "\"kind\"");
            metadata += usize::from(key == "\"metadata\"");
            // kubectl ignores the first object, but a rollout would prune it.
            if kinds > 1 && metadata > 1 {
                return Err(Error::invalid("kind and metadata appear twice; separate objects with a --- line"));
            }
            if key.starts_with(['{', '[']) || key == "null" {
                return Err(Error::invalid("a key is not a string; if this is a template, render it first"));
            }
            // To kubectl, `on` and `y` are both the key `true`, and it drops one of their values.
            if let Some(spelling) = spelling.filter(|_| !key.starts_with('"')) {
                self.charge(COPY_OVERHEAD)?;
                if *spellings.entry(key.clone()).or_insert_with(|| spelling.clone()) != spelling {
                    return Err(Error::invalid(
                        "this key and an earlier one are the same boolean or number; quote both",
                    ));
                }
            }
            push_item(&mut json, &if key.starts_with('"') { key + ":" } else { format!("\"{key}\":") });
            let event = self.next_event()?;
            json += &self.read_node(event, depth)?;
        }
        Ok(json + "}")
    }

    /// Appends the entries under a merge key. As for kubectl, they replace earlier entries, and the first mapping wins.
    fn merge_into(&mut self, json: &mut String, depth: usize) -> Result<(), Error> {
        let mut mappings = Vec::new();
        match self.next_event()? {
            Event::SequenceStart(..) => {
                while let Some(event) = self.next_child()? {
                    self.charge(COPY_OVERHEAD)?;
                    mappings.push(self.read_node(event, depth)?);
                }
            }
            event => mappings.push(self.read_node(event, depth)?),
        }
        for mapping in mappings.iter().rev() {
            let entries = mapping.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
            push_item(json, entries.ok_or_else(|| Error::invalid("a merge key requires mappings"))?);
        }
        Ok(())
    }

    fn charge(&mut self, bytes: usize) -> Result<(), Error> {
        self.size += bytes;
        let fits = self.size <= ManifestBundle::MAX_JSON_BYTES;
        fits.then_some(()).ok_or(Error::TooLarge("the document exceeds 8 MiB as JSON"))
    }

    fn charge_copy(&mut self, bytes: usize) -> Result<(), Error> {
        let remaining = self.copy_budget.checked_sub(bytes);
        self.copy_budget = remaining.ok_or(Error::TooLarge("YAML aliases expand to more than 10 times the input"))?;
        self.charge(bytes)
    }
}

fn create_parser(text: &str) -> Parser<'_, StrInput<'_>> {
    let mut options = Options::default();
    options.set_emit_comments(false);
    Parser::new_from_str_with_options(text, options)
}

/// Returns the text before and after the first byte order mark that follows a `---` line, as in concatenated files.
///
/// YAML forbids a mark there, but kubectl splits a stream at these lines, and parses each part as a file.
fn split_at_byte_order_mark(text: &str) -> (&str, &str) {
    const MARK: &str = "\n\u{feff}";
    for (index, _) in text.match_indices(MARK) {
        let line = text[..index].rsplit('\n').next().unwrap_or_default();
        if line.split('#').next().unwrap_or_default().trim_end() == "---" {
            return (&text[..=index], &text[index + MARK.len()..]);
        }
    }
    (text, "")
}

/// Appends to an open JSON array or object.
fn push_item(json: &mut String, item: &str) {
    if json.len() > 1 && !item.is_empty() {
        json.push(',');
    }
    json.push_str(item);
}

fn convert_scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Result<String, Error> {
    if text.len() > ManifestBundle::MAX_OBJECT_BYTES {
        return Err(Error::TooLarge("a value exceeds 1.5 MiB"));
    }
    let type_name = tag.map(|tag| tag.suffix_in_namespace("tag:yaml.org,2002:").unwrap_or_default());
    match (type_name.as_deref(), style) {
        (None, ScalarStyle::Plain) | (Some("null" | "bool" | "int" | "float"), _) => resolve_plain(text),
        (Some("binary"), _) => {
            let bytes = STANDARD.decode(text.replace(['\r', '\n'], ""));
            let bytes = bytes.map_err(|_| Error::invalid("a !!binary value is not base64"))?;
            Ok(Value::from(String::from_utf8_lossy(&bytes)).to_string())
        }
        _ => Ok(Value::from(text).to_string()),
    }
}

/// Follows `resolve.go` in go-yaml v2. Timestamps, base-60 numbers and `=` are strings.
fn resolve_plain(text: &str) -> Result<String, Error> {
    Ok(match text {
        "" | "~" | "null" | "Null" | "NULL" => "null".to_owned(),
        "y" | "Y" | "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => "true".to_owned(),
        "n" | "N" | "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => "false".to_owned(),
        ".nan" | ".NaN" | ".NAN" | ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF" | "-.inf" | "-.Inf"
        | "-.INF" => return Err(Error::invalid("JSON has no infinity or NaN; quote the value")),
        _ => parse_number(text).unwrap_or_else(|| Value::from(text).to_string()),
    })
}

fn parse_number(text: &str) -> Option<String> {
    if !text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) || text.starts_with("._") {
        return None;
    }
    let text = text.replace('_', "");
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(&text);
    let (radix, digits) = match unsigned.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &unsigned[2..]),
        [b'0', b'o' | b'O', ..] => (8, &unsigned[2..]),
        [b'0', b'b' | b'B', ..] => (2, &unsigned[2..]),
        [b'0', ..] => (8, unsigned),
        _ => (10, unsigned),
    };
    if !digits.starts_with('+')
        && let Ok(value) = u64::from_str_radix(digits, radix)
    {
        return Some((i128::from(value) * if text.starts_with('-') { -1 } else { 1 }).to_string());
    }
    // Like Go, print whole numbers without a fraction, so that `replicas: 1e+06` is an integer.
    let value = text.parse::<f64>().ok().filter(|value| value.is_finite())?;
    Some(if value == 0.0 || (1e-6..1e21).contains(&value.abs()) { value.to_string() } else { format!("{value:e}") })
}
