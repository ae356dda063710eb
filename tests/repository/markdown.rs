//! Reads the code, headings and links of a Markdown document.

use std::collections::BTreeSet;
use std::mem::take;

use pulldown_cmark::{CodeBlockKind, Event, HeadingLevel, Options, Parser, Tag, TagEnd};

/// A parsed document, or a section of one.
pub(crate) struct Markdown(Vec<Element>);

#[derive(Clone)]
enum Element {
    Heading { level: HeadingLevel, title: String },
    Block { language: String, code: String },
    Span(String),
    Link(String),
}

impl Markdown {
    pub(crate) fn parse(document: &str) -> Self {
        let mut elements = Vec::new();
        let mut language = String::new();
        let mut text = String::new();
        for event in Parser::new_ext(document, Options::ENABLE_TABLES) {
            match event {
                Event::Start(Tag::Heading { .. }) => text.clear(),
                Event::Start(Tag::CodeBlock(kind)) => {
                    text.clear();
                    if let CodeBlockKind::Fenced(info) = kind {
                        language = info.into_string();
                    }
                }
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                    elements.push(Element::Link(dest_url.into_string()));
                }
                Event::Text(part) => text.push_str(&part),
                Event::Code(code) => {
                    text.push_str(&code);
                    elements.push(Element::Span(code.into_string()));
                }
                Event::End(TagEnd::Heading(level)) => {
                    elements.push(Element::Heading {
                        level,
                        title: take(&mut text),
                    });
                }
                Event::End(TagEnd::CodeBlock) => {
                    elements.push(Element::Block {
                        language: take(&mut language),
                        code: take(&mut text),
                    });
                }
                _ => {}
            }
        }
        Self(elements)
    }

    /// Returns the section with this heading, including its subsections.
    pub(crate) fn section(&self, heading: &str) -> Self {
        let mut elements = self.0.iter();
        let own_level = elements.find_map(|element| match element {
            Element::Heading { level, title } if title == heading => Some(level),
            _ => None,
        });
        let own_level = own_level.unwrap_or_else(|| panic!("there is no heading `{heading}`"));

        let is_inside =
            |it: &&Element| !matches!(it, Element::Heading { level, .. } if level <= own_level);
        Self(elements.take_while(is_inside).cloned().collect())
    }

    /// Returns the language and the code of each block.
    pub(crate) fn all_blocks(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().filter_map(|element| match element {
            Element::Block { language, code } => Some((language.as_str(), code.as_str())),
            _ => None,
        })
    }

    /// Returns the code of the blocks in this language.
    pub(crate) fn blocks<'a>(&'a self, language: &str) -> impl Iterator<Item = &'a str> {
        let blocks = self
            .all_blocks()
            .filter(move |(found, _)| *found == language);
        blocks.map(|(_, code)| code)
    }

    /// Returns the inline code spans.
    pub(crate) fn spans(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|element| match element {
            Element::Span(code) => Some(code.as_str()),
            _ => None,
        })
    }

    /// Returns the targets of the links and images.
    pub(crate) fn links(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|element| match element {
            Element::Link(target) => Some(target.as_str()),
            _ => None,
        })
    }

    /// Returns the titles of the headings.
    pub(crate) fn headings(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|element| match element {
            Element::Heading { title, .. } => Some(title.as_str()),
            _ => None,
        })
    }

    /// Returns the anchors that GitHub generates for the headings.
    pub(crate) fn anchors(&self) -> BTreeSet<String> {
        let anchor = |title: &str| {
            let mut anchor = title.to_lowercase().replace(' ', "-");
            anchor.retain(|it| it.is_alphanumeric() || "-_".contains(it));
            anchor
        };
        self.headings().map(anchor).collect()
    }
}
