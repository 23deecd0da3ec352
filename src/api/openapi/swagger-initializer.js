// Starts Swagger UI. Every page load puts a fresh idempotency key and fresh shop order ids into the
// examples. Otherwise "Execute" would only replay the order of an earlier visit.
window.onload = () => {
  const key = Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
  const orders = crypto.getRandomValues(new Uint32Array(1))[0].toString();

  // Without this, a phone shows the page at a desktop's width.
  Object.assign(document.head.appendChild(document.createElement("meta")), { name: "viewport", content: "width=device-width, initial-scale=1" });

  // Keeps the behaviour table, the Authorize button and the first two routes on the first screen.
  const documented = ".responses-table:not(.live-responses-table) tr.response";
  document.head.appendChild(document.createElement("style")).textContent = `
    .swagger-ui .info { margin: 24px 0 16px; }
    .swagger-ui .info table :is(th, td) { padding: 8px 16px 8px 0; border-bottom: 1px solid #8884; text-align: left; vertical-align: baseline; }
    .swagger-ui .info table td:first-of-type { padding-right: 16px; }
    .swagger-ui .info table { display: block; overflow-x: auto; }
    .swagger-ui .info summary { margin: 14px 0; cursor: pointer; font-size: 14px; color: #4990e2; }
    .swagger-ui .scheme-container { padding: 12px 0; }
    .swagger-ui .filter .operation-filter-input { margin: 0; }

    /* A documented response shows only its description until it is clicked. The 409 keeps its
       example, because that shows what a conflict looks like. */
    .swagger-ui ${documented}:not([data-open]) { cursor: pointer; }
    .swagger-ui ${documented}:not([data-open]) .response-col_status::before { content: "▸ "; }
    .swagger-ui ${documented}:not([data-open]) :is(.headers-wrapper, .response-col_links > *) { display: none; }
    .swagger-ui ${documented}:not([data-open], [data-code="409"]) .response-col_description > :not(:first-child) { display: none; }

    /* After "Execute", the response comes first and replaces the documented ones until "Clear". */
    .swagger-ui .responses-inner:has(.live-responses-table) :is(h4, .request-url, .responses-table:not(.live-responses-table)) { display: none; }
    .swagger-ui div:has(> .live-responses-table) { display: flex; flex-direction: column-reverse; gap: 16px; }
    .swagger-ui .live-responses-table thead { display: none; }`;

  document.addEventListener("click", ({ target }) => target.closest(documented)?.setAttribute("data-open", ""));

  let executeButton;
  document.addEventListener("click", ({ target }) => (executeButton = target.closest(".btn.execute")), { capture: true });

  // Each of a command's examples gets a key of its own, or the second one would be a conflict. An
  // edited example keeps its key, which shows what a conflict is.
  const examples = ".opblock-section-request-body .examples-select select";
  const isExample = (name) => name !== "__MODIFIED__VALUE__";
  document.addEventListener("change", ({ target }) => {
    if (target.matches(examples) && isExample(target.value)) target.dataset.example = target.value;
  }, { capture: true });
  const keyOfExample = (button) => {
    const select = button?.closest(".opblock").querySelector(examples);
    return select ? `${key}-${select.dataset.example ?? Array.from(select.options, ({ value }) => value).find(isExample)}` : key;
  };

  // Within a group, the commands come before the reads. Among each, the routes that need no id come
  // first, because a client begins with those.
  const sortKey = (operation) => {
    const [method, path] = [operation.get("method"), operation.get("path")];
    return `${method === "get" ? 1 : 0} ${path.includes("{") ? 1 : 0} ${path} ${method}`;
  };

  // Swagger UI's own filter searches only the names of the groups, so "cancel" would find nothing.
  const opsFilter = (groups, phrase) => {
    const matches = (route, group) =>
      `${group} ${route.get("path")} ${route.getIn(["operation", "summary"])}`.toLowerCase().includes(phrase.toLowerCase());

    return groups
      .map((content, group) => content.update("operations", (routes) => routes.filter((route) => matches(route, group))))
      .filter((content) => content.get("operations").size > 0);
  };

  // A gateway may publish the service under a path prefix.
  const prefix = new URL("..", location.href).pathname.slice(0, -1);

  window.ui = SwaggerUIBundle({
    url: `${location.origin}${prefix}/openapi.json`,
    dom_id: "#swagger-ui",
    deepLinking: true,
    tryItOutEnabled: true,
    persistAuthorization: true,
    displayRequestDuration: true,
    // Folds the list of schemas.
    defaultModelsExpandDepth: 0,
    filter: true,
    plugins: [() => ({ fn: { opsFilter } })],
    operationsSorter: (a, b) => (sortKey(a) < sortKey(b) ? -1 : 1),
    // Scrolls "Execute" to the top, so that the response appears right below it. Doing this on the
    // click would hide the form's validation errors.
    requestInterceptor: (request) => {
      executeButton?.scrollIntoView();
      if (request.headers["Idempotency-Key"] === key) request.headers["Idempotency-Key"] = keyOfExample(executeButton);
      return request;
    },
    responseInterceptor: (response) => {
      if (response.url.endsWith("/openapi.json")) {
        const spec = JSON.parse(response.text);
        if (prefix) spec.servers[0].url = location.origin + prefix;
        const { example } = spec.components.parameters["Idempotency-Key"];
        // Every externalOrderId in the examples starts with 4821.
        response.text = JSON.stringify(spec).replaceAll(example, key).replaceAll("4821", orders);
      }
      return response;
    },
  });
};
