// An OpenID provider for the browser test. Any login and password are accepted, and the login is the subject.
// Run it where oidc-provider is installed: node --input-type=module - PORT CALLBACK < identity-provider.mjs
import Provider from "oidc-provider";

const [port, callback] = process.argv.slice(2);

// The issuer is on another site than the desk's 127.0.0.1, so that the browser applies its rules for cookies.
const provider = new Provider(`http://localhost:${port}`, {
  clients: [{ client_id: "desk", client_secret: "the desk's secret", redirect_uris: [callback] }],
  pkce: { required: () => true },
  // By default, these claims are only at the endpoint for user info, and not in the ID token.
  claims: { email: ["email", "email_verified"] },
  findAccount: (_, login) => ({
    accountId: login,
    claims: () => ({ sub: login, email: `${login}@shop.example`, email_verified: true }),
  }),
});

// The provider's sample pages would load a font from the internet.
provider.use(async (context, next) => {
  await next();
  context.set("Content-Security-Policy", "style-src 'unsafe-inline'");
});

provider.listen(Number(port), "127.0.0.1");
