// Sends a POST with each HTTP library in the usual way. `listed` has the classes that a user might put in `nothingDone`.
import axios from "axios";
import got, { HTTPError as GotHTTPError, RequestError } from "got";
import ky, { HTTPError } from "ky";
import fetch3, { FetchError } from "node-fetch";
import fetch2 from "node-fetch2";
import Stripe from "stripe";

export { once } from "@effectd/client";

/** An application's own error, which wraps the library's. */
export class ShopError extends Error {}

async function read(response) {
  if (!response.ok) throw Object.assign(new ShopError("refused"), { response });
  return response.json();
}

const signal = (timeout) => timeout && AbortSignal.timeout(timeout);
const strict = { proxy: false, responseType: "json", transitional: { silentJSONParsing: false } };
const { StripeError, StripeAPIError, StripeCardError, StripeInvalidRequestError, StripePermissionError, StripeIdempotencyError } = Stripe.errors;

function stripe(url, timeout, httpClient) {
  const { hostname: host, port } = new URL(url);
  return new Stripe("sk_test_123", { host, port, protocol: "http", timeout, httpClient, maxNetworkRetries: 0, telemetry: false }).refunds.create({ charge: "ch_123" });
}

const stripeErrors = [StripeError, StripeAPIError, StripeCardError, StripeInvalidRequestError, StripePermissionError, StripeIdempotencyError];

export const libraries = {
  axios: { listed: [axios.AxiosError], send: (url, timeout) => axios.post(url, {}, { ...strict, timeout }) },
  "axios with a signal": { listed: [axios.AxiosError, axios.CanceledError], send: (url, timeout) => axios.post(url, {}, { ...strict, signal: signal(timeout) }) },
  fetch: { listed: [], send: (url, timeout) => fetch(url, { method: "POST", signal: signal(timeout) }).then(read) },
  "node-fetch 2": { listed: [fetch2.FetchError], send: (url, timeout) => fetch2(url, { method: "POST", timeout }).then(read) },
  "node-fetch 3": { listed: [FetchError, Object.getPrototypeOf(FetchError)], send: (url, timeout) => fetch3(url, { method: "POST", signal: signal(timeout) }).then(read) },
  got: { listed: [RequestError, GotHTTPError], send: (url, timeout) => got.post(url, { timeout: { request: timeout }, retry: { limit: 0 } }).json() },
  ky: { listed: [HTTPError], send: (url, timeout) => ky.post(url, { timeout: false, signal: signal(timeout) }).json() },
  stripe: { listed: stripeErrors, send: (url, timeout) => stripe(url, timeout) },
  "stripe with fetch": { listed: stripeErrors, send: (url, timeout) => stripe(url, timeout, Stripe.createFetchHttpClient()) },
};
