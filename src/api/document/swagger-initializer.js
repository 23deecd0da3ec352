// Starts Swagger UI. Each visit has an idempotency key and shop orders of its own in the forms: with those of an earlier visit, the
// service would only replay the order of that visit.
window.onload = () => {
  const key = Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
  const orders = crypto.getRandomValues(new Uint32Array(1))[0].toString();

  window.ui = SwaggerUIBundle({
    url: "/openapi.json",
    dom_id: "#swagger-ui",
    layout: "StandaloneLayout",
    presets: [SwaggerUIBundle.presets.apis, SwaggerUIStandalonePreset],
    deepLinking: true,
    tryItOutEnabled: true,
    persistAuthorization: true,
    displayRequestDuration: true,
    responseInterceptor: (response) => {
      if (response.url.endsWith("/openapi.json")) {
        const { example } = JSON.parse(response.text).components.parameters["Idempotency-Key"];
        // The shop's numbers of all orders in the examples begin with 4821.
        response.text = response.text.replaceAll(example, key).replaceAll("4821", orders);
      }
      return response;
    },
  });
};
