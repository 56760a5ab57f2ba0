// A form that a passkey signs: the device is asked with the SHA-256 of the statement in the form, and what it
// answers is sent with it. No other text is ever signed.
const encode = (bytes) => btoa(String.fromCharCode(...new Uint8Array(bytes))).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
const decode = (text) => Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (c) => c.charCodeAt(0));
const digest = (text) => crypto.subtle.digest("SHA-256", new TextEncoder().encode(text));
const credentials = (form) => (form.dataset.credentials ?? "").split(" ").filter(Boolean).map((id) => ({ type: "public-key", id: decode(id) }));

async function register(form) {
  const name = `${form.dataset.user} (ledger ${form.dataset.ledger})`;
  const made = await navigator.credentials.create({
    publicKey: {
      rp: { name: "effectd" },
      user: { id: await digest(form.dataset.handle), name, displayName: name },
      excludeCredentials: credentials(form),
      challenge: await digest(form.elements.statement.value),
      pubKeyCredParams: [-7, -8, -257].map((alg) => ({ type: "public-key", alg })),
      authenticatorSelection: { residentKey: "required", requireResidentKey: true, userVerification: "required" },
    },
  });
  return { made, authenticator_data: made.response.getAuthenticatorData(), public_key: made.response.getPublicKey() };
}

async function sign(form) {
  const made = await navigator.credentials.get({
    publicKey: {
      challenge: await digest(form.elements.statement.value),
      allowCredentials: credentials(form),
      userVerification: "required",
    },
  });
  return { made, authenticator_data: made.response.authenticatorData, signature: made.response.signature };
}

async function signIn(form) {
  const answer = await fetch("/sign-in/passkeys/challenges", { method: "POST" });
  if (!answer.ok) throw new Error(await answer.text());
  form.elements.statement.value = await answer.json();
  return sign(form);
}

const ways = { register, sign, "sign-in": signIn };
const elsewhere = `Try again, with the device that has your passkey. It signs only where it was registered, and this is ${location.origin}.`;
const hints = { register: "Try again.", sign: elsewhere, "sign-in": elsewhere };

function explain(error, way) {
  if (error.name === "NotAllowedError") return `The device has not signed, and nothing was done. ${hints[way]}`;
  if (error.name === "InvalidStateError" && way === "register") return "This device already has your passkey for this ledger, so nothing was done. Sign in with it, or open this link on another device.";
  return `Nothing was done: ${error.message}`;
}

async function send(event) {
  event.preventDefault();
  const form = event.target, says = form.querySelector("[role=alert]"), button = form.querySelector("button");
  button.disabled = true;
  says.hidden = true;
  try {
    const { made, ...fields } = await ways[form.dataset.passkey](form);
    for (const [name, value] of Object.entries({ ...fields, credential_id: made.rawId, client_data_json: made.response.clientDataJSON })) {
      const field = document.createElement("input");
      field.type = "hidden";
      field.name = name;
      field.value = encode(value);
      form.append(field);
    }
    form.submit();
  } catch (error) {
    says.textContent = explain(error, form.dataset.passkey);
    says.hidden = false;
    button.disabled = false;
  }
}

if (window.PublicKeyCredential) {
  for (const form of document.querySelectorAll("form[data-passkey]")) {
    form.addEventListener("submit", send);
    form.hidden = false;
    form.querySelector("button").disabled = false;
  }
}
