// Passkey forms. The WebAuthn challenge is the SHA-256 of the form's statement, and the authenticator's
// response is submitted with the form. Nothing else is ever signed.
const encode = (bytes) => btoa(String.fromCharCode(...new Uint8Array(bytes))).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
const decode = (text) => Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (c) => c.charCodeAt(0));
const digest = (text) => crypto.subtle.digest("SHA-256", new TextEncoder().encode(text));
const credentials = (form) => (form.dataset.credentials ?? "").split(" ").filter(Boolean).map((id) => ({ type: "public-key", id: decode(id) }));

async function register(form) {
  const name = `${form.dataset.user} (ledger ${form.dataset.ledger})`;
  const credential = await navigator.credentials.create({
    publicKey: {
      rp: { name: "effectd" },
      user: { id: await digest(form.dataset.handle), name, displayName: name },
      excludeCredentials: credentials(form),
      challenge: await digest(form.elements.statement.value),
      pubKeyCredParams: [-7, -8, -257].map((alg) => ({ type: "public-key", alg })),
      authenticatorSelection: { residentKey: "required", requireResidentKey: true, userVerification: "required" },
    },
  });
  return { credential, authenticator_data: credential.response.getAuthenticatorData(), public_key: credential.response.getPublicKey() };
}

async function sign(form) {
  const credential = await navigator.credentials.get({
    publicKey: {
      challenge: await digest(form.elements.statement.value),
      allowCredentials: credentials(form),
      userVerification: "required",
    },
  });
  return { credential, authenticator_data: credential.response.authenticatorData, signature: credential.response.signature };
}

async function signIn(form) {
  const response = await fetch("/sign-in/passkeys/challenges", { method: "POST" });
  if (!response.ok) throw new Error(await response.text());
  form.elements.statement.value = await response.json();
  return sign(form);
}

const ceremonies = { register, sign, "sign-in": signIn };
const elsewhere = `Try again with the device that has your passkey. A passkey works only on the site where it was registered, and this site is ${location.origin}.`;
const hints = { register: "Try again.", sign: elsewhere, "sign-in": elsewhere };

function explain(error, ceremony) {
  if (error.name === "NotAllowedError") return `Your device did not sign the request, so nothing was done. ${hints[ceremony]}`;
  if (error.name === "InvalidStateError" && ceremony === "register") return "This device already has your passkey for this ledger, so nothing was done. Sign in with it, or open this link on another device.";
  return `Nothing was done: ${error.message}`;
}

async function send(event) {
  event.preventDefault();
  const form = event.target, errorBox = form.querySelector("[role=alert]"), button = form.querySelector("button");
  button.disabled = true;
  errorBox.hidden = true;
  form.ariaBusy = "true";
  try {
    const { credential, ...fields } = await ceremonies[form.dataset.passkey](form);
    for (const [name, value] of Object.entries({ ...fields, credential_id: credential.rawId, client_data_json: credential.response.clientDataJSON })) {
      const field = document.createElement("input");
      field.type = "hidden";
      field.name = name;
      field.value = encode(value);
      form.append(field);
    }
    form.submit();
  } catch (error) {
    errorBox.textContent = explain(error, form.dataset.passkey);
    errorBox.hidden = false;
    button.disabled = false;
    form.ariaBusy = null;
    document.dispatchEvent(new Event("unsigned"));
  }
}

// A click that was meant for one call must not approve the call that has just taken its place.
const replacementDelay = 1500, bound = new WeakSet();

function bindForms() {
  for (const form of document.querySelectorAll("form[data-passkey]")) {
    if (bound.has(form)) continue;
    bound.add(form);
    form.addEventListener("submit", send);
    form.hidden = false;
    const button = form.querySelector("button"), errorBox = form.querySelector("[role=alert]");
    button.disabled = "replaces" in form.dataset;
    if (!button.disabled) continue;
    errorBox.textContent = "This is another call. It has replaced the one that was shown here.";
    errorBox.hidden = false;
    setTimeout(() => (button.disabled = false), replacementDelay);
  }
}

if (window.PublicKeyCredential) {
  bindForms();
  document.addEventListener("shown", bindForms);
}
