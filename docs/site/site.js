// Adds diagrams to mdBook's pages, and makes the pages usable without a mouse.

// Mermaid is 3 MB, so only a page with a diagram loads it. `path_to_root` is set by mdBook.
function drawDiagrams() {
  const sources = document.querySelectorAll("code.language-mermaid");
  if (sources.length === 0) {
    return;
  }

  const script = document.createElement("script");
  script.src = `${path_to_root}mermaid.min.js`;
  script.onload = () => {
    for (const source of sources) {
      const diagram = document.createElement("div");
      diagram.className = "mermaid";
      diagram.tabIndex = 0;
      diagram.textContent = source.textContent;
      source.parentElement.replaceWith(diagram);
    }

    mermaid.initialize({ startOnLoad: false, theme: "neutral" });
    mermaid.run();
  };
  document.head.append(script);
}

// Wide code and tables scroll sideways, which must work without a mouse (WCAG 2.1.1).
function allowKeyboardScrolling() {
  for (const region of document.querySelectorAll("pre > code, .table-wrapper")) {
    region.tabIndex = 0;
  }
}

// mdBook's button for the table of contents is a label, which no keyboard reaches (WCAG 4.1.2).
function makeSidebarToggleAButton() {
  const toggle = document.getElementById("mdbook-sidebar-toggle");
  toggle.role = "button";
  toggle.tabIndex = 0;
  toggle.addEventListener("keydown", (event) => {
    if (event.key === "Enter" || event.key === " ") {
      event.preventDefault();
      toggle.click();
    }
  });
}

drawDiagrams();
makeSidebarToggleAButton();
allowKeyboardScrolling();
