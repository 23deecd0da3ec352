//! `order-service docs`: the manual, for users who don't have a checkout.
//!
//! A message cites a page as the command that prints it: `order-service docs runbook.md#alerts`.

use std::io::{Write, stdout};

use super::CliError;

/// A page of the manual, or a file that it tells its readers to use.
#[derive(Debug)]
pub struct Page {
    /// The heading above the page in `docs/SUMMARY.md`, or "Files".
    pub part: &'static str,
    /// The page's title in `docs/SUMMARY.md`, or the file's description in `docs/files.txt`.
    pub title: &'static str,
    /// The file, relative to the repository's root.
    pub path: &'static str,
    /// The file's content.
    pub text: &'static str,
}

/// Prints a page, or one section of it for `PAGE#SECTION`. Without a link, lists the pages.
pub(super) fn run(manual: &[Page], link: Option<&str>) -> Result<(), CliError> {
    let Some(link) = link else {
        return list(manual);
    };

    let (name, anchor) = link.split_once('#').unwrap_or((link, ""));
    let page = find(manual, name)?;
    let text = match anchor {
        "" => page.text,
        _ => section(page, anchor)?,
    };

    Ok(stdout().write_all(text.as_bytes())?)
}

fn list(manual: &[Page]) -> Result<(), CliError> {
    let mut out = stdout().lock();
    writeln!(out, "To read a page, run: order-service docs PAGE")?;
    writeln!(out, "To save a file, run: order-service docs FILE > COPY")?;

    for part in manual.chunk_by(|one, next| one.part == next.part) {
        let names: Vec<&str> = part.iter().map(|page| name_of(manual, page)).collect();
        let width = names.iter().map(|name| name.len()).max().unwrap_or(0);

        writeln!(out, "\n{}:", part[0].part)?;
        for (name, page) in names.iter().zip(part) {
            writeln!(out, "  {name:<width$}  {}", page.title)?;
        }
    }
    Ok(())
}

/// A page's path without `.md`, and without `docs/` unless that would identify another page.
fn name_of(manual: &[Page], page: &Page) -> &'static str {
    let full = page.path.trim_end_matches(".md");
    let short = full.trim_start_matches("docs/");

    match find(manual, short) {
        Ok(found) if found.path == page.path => short,
        _ => full,
    }
}

/// Finds a page by its path or by the end of it, so that a link can be pasted from another page.
fn find<'a>(manual: &'a [Page], name: &str) -> Result<&'a Page, String> {
    let key = |path: &str| path.to_lowercase().trim_end_matches(".md").to_owned();
    let wanted = key(name.trim_start_matches("../").trim_end_matches('/'));

    for path in [
        wanted.clone(),
        format!("docs/{wanted}"),
        format!("{wanted}/readme"),
    ] {
        if let Some(page) = manual.iter().find(|page| key(page.path) == path) {
            return Ok(page);
        }
    }

    let ending = format!("/{wanted}");
    let matches: Vec<&Page> = manual
        .iter()
        .filter(|page| key(page.path).ends_with(&ending))
        .collect();
    match matches[..] {
        [page] => Ok(page),
        [] => Err(format!(
            "the manual has no page '{name}'; 'order-service docs' lists the pages"
        )),
        _ => {
            let paths: Vec<&str> = matches.iter().map(|page| page.path).collect();
            Err(format!("'{name}' could be {}", paths.join(" or ")))
        }
    }
}

/// The text from a heading up to the next one of the same or a higher level.
fn section(page: &Page, anchor: &str) -> Result<&'static str, String> {
    let headings = headings(page.text);

    let mut rest = headings
        .iter()
        .skip_while(|heading| !heading.anchor.eq_ignore_ascii_case(anchor));
    let Some(first) = rest.next() else {
        let anchors: Vec<&str> = headings.iter().map(|one| one.anchor.as_str()).collect();
        return Err(format!(
            "{} has no section '{anchor}'; it has {}",
            page.path,
            anchors.join(", ")
        ));
    };

    let next = rest.find(|heading| heading.level <= first.level);
    Ok(&page.text[first.offset..next.map_or(page.text.len(), |heading| heading.offset)])
}

struct Heading {
    /// Where the heading's line starts, in bytes.
    offset: usize,
    level: usize,
    /// What follows `#` in a link to the heading, by GitHub's rule.
    anchor: String,
}

fn headings(text: &str) -> Vec<Heading> {
    let mut headings = Vec::new();
    let mut offset = 0;
    let mut in_code = false;

    for line in text.split_inclusive('\n') {
        in_code ^= line.trim_start().starts_with("```");

        let title = line.trim_start_matches('#');
        let level = line.len() - title.len();
        if !in_code && level > 0 && title.starts_with(' ') {
            let is_dropped = |c: char| !c.is_alphanumeric() && !" -_".contains(c);
            let kept = title.trim().replace(is_dropped, "");
            headings.push(Heading {
                offset,
                level,
                anchor: kept.to_lowercase().replace(' ', "-"),
            });
        }
        offset += line.len();
    }
    headings
}
