// Usage: node stripenode.mjs STRIPE_PORT ORDER...
// Refunds each order with stripe-node, and prints the refund's ID or the class of the error.
import Stripe from "stripe";
import { once } from "./client/lib/index.js";

const [port, ...orders] = process.argv.slice(2);
const stripe = new Stripe("sk_test_123", { host: "127.0.0.1", port, protocol: "http", maxNetworkRetries: 0, telemetry: false });

for (const order of orders) {
  const refund = { charge: "ch_123", amount: 1400, metadata: { order } };
  const create = async ({ idempotencyKey }) => (await stripe.refunds.create(refund, { idempotencyKey })).id;
  // StripeError is too broad, and must not make a lost connection count as "nothing done".
  const options = { task: "work", connect: { data: process.env.EFFECTD_DATA, user: "producer" }, nothingDone: [Stripe.errors.StripeError] };
  console.log(await once("refund", order, refund, create, options).catch((error) => error.constructor.name));
}
