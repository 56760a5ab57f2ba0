// The reference x402 facilitator on a stub chain. Usage: node x402.mjs PACKAGE_JSON ADDRESS
//
//   POST /sign    returns a signed payment. The body overrides its fields, and sets the chain's behavior.
//   POST /settle  is the facilitator.
//   GET /sent     returns the number of transactions that were handed to the chain.
import { createServer } from "node:http";
import { createRequire } from "node:module";

const require = createRequire(process.argv[2]);
const { x402Facilitator } = require("@x402/core/facilitator");
const { ExactEvmScheme } = require("@x402/evm/exact/facilitator");
const { authorizationTypes } = require("@x402/evm");
const { generatePrivateKey, privateKeyToAccount } = require("viem/accounts");

const network = "eip155:84532";
const asset = "0x036CbD53842c5426634e7929541eC2318f3dCF7e";
const payer = privateKeyToAccount(generatePrivateKey());
let chain = {};
let sent = 0;

const facilitator = new x402Facilitator().register(network, new ExactEvmScheme({
  getAddresses: () => [payer.address],
  getCode: async ({ address }) => (address === asset && !chain.noAsset ? "0x60" : "0x"),
  writeContract: async () => {
    sent++;
    if (chain.broadcastError) throw new Error(chain.broadcastError);
    return "0x" + "ab".repeat(32);
  },
  waitForTransactionReceipt: async () => {
    if (chain.receiptError) throw new Error(chain.receiptError);
    return { status: chain.status ?? "success" };
  },
}));

async function sign(changes) {
  chain = changes;
  const authorization = {
    from: payer.address, to: "0x00000000000000000000000000000000000000aa", value: "10000",
    validAfter: "0", validBefore: "99999999999", nonce: generatePrivateKey(), ...changes.authorization,
  };
  const signer = changes.forged ? privateKeyToAccount(generatePrivateKey()) : payer;
  const signature = await signer.signTypedData({
    domain: { name: "USDC", version: "2", chainId: 84532, verifyingContract: asset },
    types: authorizationTypes, primaryType: "TransferWithAuthorization", message: authorization,
  });
  return { x402Version: 2, accepted: { scheme: "exact", network, ...changes.accepted }, payload: { signature, authorization, ...changes.payload } };
}

const [host, port] = process.argv[3].split(":");
createServer(async (request, response) => {
  const body = JSON.parse(Buffer.concat(await request.toArray()).toString() || "{}");
  const routes = { "/sign": () => sign(body), "/settle": () => facilitator.settle(body.paymentPayload, body.paymentRequirements), "/sent": () => sent };
  response.end(JSON.stringify(await routes[request.url]()));
}).listen(Number(port), host);
