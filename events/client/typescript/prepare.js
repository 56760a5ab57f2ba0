// When npm installs a local folder, it creates a link and skips the folder's dependencies. This
// script installs them in the folder itself.
import { execSync } from "node:child_process";

try {
  import.meta.resolve("@nats-io/transport-node");
} catch {
  if (process.env.npm_command === "install") execSync("npm install --ignore-scripts --omit=dev --no-package-lock --no-audit --no-fund", { stdio: "inherit" });
}
