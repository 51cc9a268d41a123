//! Parses `config.xml` within fixed limits. A DTD is refused, so the file can define no entities.

use roxmltree::{Document, Error, ParsingOptions};

use crate::report::ImportError;
use crate::source::{MAX_NODES, Node, is_unprintable, shorten};
use crate::statement::MAX_DEPTH;

/// The parser takes quadratic time in the attributes of an element, and in the namespaces.
const MAX_ATTRIBUTES: usize = 256;

/// The HTML entities that pfSense writes inside CDATA sections. `&amp;` must be last.
const ENTITIES: [(&str, &str); 5] = [
    ("&lt;", "<"),
    ("&gt;", ">"),
    ("&quot;", "\""),
    ("&#039;", "'"),
    ("&amp;", "&"),
];

/// Returns the root element, which must be called `product`. An element's `uuid` attribute becomes a child.
pub(super) fn parse(text: &str, product: &str) -> Result<Node, ImportError> {
    if text.trim_start().starts_with("---- BEGIN config.xml") {
        return Err(ImportError::Syntax(
            1,
            "the backup is encrypted; download it without a password".to_owned(),
        ));
    }
    check_attribute_counts(text)?;
    let options = ParsingOptions {
        allow_dtd: false,
        nodes_limit: MAX_NODES,
        ..ParsingOptions::default()
    };
    let document = Document::parse_with_options(text, options).map_err(|it| explain(&it, text))?;
    let name = document.root_element().tag_name().name();
    if name != product {
        return Err(ImportError::Syntax(
            1,
            format!(
                "the root element is <{}>, not <{product}>; check the format, and use a full backup",
                shorten(name)
            ),
        ));
    }
    let builder = TreeBuilder {
        line_ends: text.match_indices('\n').map(|it| it.0).collect(),
        has_html_entities: product == "pfsense",
    };
    let mut root = Node::default();
    builder.add_content(document.root_element(), &mut root, 0)?;
    Ok(root)
}

fn check_attribute_counts(text: &str) -> Result<(), ImportError> {
    let attributes = |tag: &str| {
        tag.split('=')
            .filter(|it| it.trim_start().starts_with(['"', '\'']))
            .count()
    };
    let mut tags = text.split('<').filter(|it| !it.starts_with('!'));
    if tags.any(|it| attributes(it) > MAX_ATTRIBUTES)
        || text.matches("xmlns").count() > MAX_ATTRIBUTES
    {
        return Err(ImportError::TooLarge(
            "256 namespaces, or attributes of one element",
        ));
    }
    Ok(())
}

fn explain(error: &Error, text: &str) -> ImportError {
    if matches!(error, Error::NodesLimitReached) {
        ImportError::TooLarge("500,000 XML nodes, or 65,535 levels of them")
    } else if matches!(error, Error::DtdDetected) {
        ImportError::Syntax(1, "a DOCTYPE is not allowed; remove it".to_owned())
    } else if matches!(
        error,
        Error::UnclosedRootNode | Error::UnexpectedEndOfStream
    ) {
        ImportError::Syntax(
            u32::try_from(text.lines().count()).unwrap_or(1),
            "the file ends inside an element".to_owned(),
        )
    } else {
        let cause: String = error.to_string().chars().take(200).collect();
        ImportError::Syntax(
            error.pos().row,
            format!(
                "it is not well-formed XML: {}",
                cause.replace(is_unprintable, "?")
            ),
        )
    }
}

struct TreeBuilder {
    line_ends: Vec<usize>,
    has_html_entities: bool,
}

impl TreeBuilder {
    fn line_of(&self, element: roxmltree::Node<'_, '_>) -> u32 {
        let before = self
            .line_ends
            .partition_point(|it| *it < element.range().start);
        u32::try_from(before + 1).unwrap_or(u32::MAX)
    }

    fn add_content(
        &self,
        element: roxmltree::Node<'_, '_>,
        node: &mut Node,
        depth: usize,
    ) -> Result<(), ImportError> {
        let line = self.line_of(element);
        if depth > MAX_DEPTH {
            return Err(ImportError::Syntax(
                line,
                "elements are nested too deeply".to_owned(),
            ));
        }
        for child in element.children().filter(roxmltree::Node::is_element) {
            self.add_content(
                child,
                node.push(child.tag_name().name(), self.line_of(child)),
                depth + 1,
            )?;
        }
        if let Some(uuid) = element
            .attribute("uuid")
            .filter(|_| !node.children.is_empty())
        {
            // In OPNsense's newer entries, an empty flag is not set. Rules of both ages have a `uuid`.
            if node.word() != "rule" {
                node.children.retain(|it| !it.children.is_empty());
            }
            node.push("uuid", line).push(uuid, line);
            node.ignore("uuid");
        }
        let mut text: String = element
            .children()
            .filter(roxmltree::Node::is_text)
            .filter_map(|it| it.text())
            .collect();
        if self.has_html_entities && text.contains('&') {
            text = ENTITIES
                .iter()
                .fold(text, |text, (entity, plain)| text.replace(entity, plain));
        }
        if !text.trim().is_empty() {
            node.push(text.trim(), line).is_text = true;
        }
        Ok(())
    }
}
