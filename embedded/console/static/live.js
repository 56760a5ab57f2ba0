// Live updates. On each server-sent event, fetch the page again and merge the changes into the DOM.
// Form input, selections and expanded sections are preserved.
const follows = document.body.dataset.live, statusLine = document.getElementById("follows");
const offline = document.getElementById("offline");
let source, watchdog, lastContact = new Date(), reading = false, due = false;

// The node sends a heartbeat every 5 s. If heartbeats stop, the page must show that it may be stale.
const silenceLimit = 16000, reconnectGrace = 1000, offlineTitle = "Offline · ";

function setOffline(is) {
  if (is === !offline.hidden) return;
  offline.hidden = !is;
  offline.textContent = is ? `No connection to the node. This page was last known to be up to date at ${lastContact.toLocaleTimeString()}.` : "";
  document.body.classList.toggle("offline", is);
  document.title = is ? offlineTitle + document.title : document.title.replace(offlineTitle, "");
  statusLine.textContent = is ? "no connection to the node" : "live updates on";
}

// watch shows the offline warning and reconnects if nothing arrives from the node within ms milliseconds.
function watch(ms) {
  clearTimeout(watchdog);
  watchdog = setTimeout(() => {
    setOffline(true);
    follow();
  }, ms);
}

function heard() {
  lastContact = new Date();
  statusLine.textContent = "live updates on";
  setOffline(false);
  watch(silenceLimit);
}

async function refresh() {
  if (reading) {
    due = true;
    return;
  }
  reading = true;
  try {
    const response = await fetch(location.href, { headers: { "X-Live": "1" } });
    if (response.status === 401) location.reload(); // signed out, so show the sign-in page
    if (response.ok) show(new DOMParser().parseFromString(await response.text(), "text/html"));
  } catch {
    // Offline. The event source triggers a refresh after it reconnects.
  }
  reading = false;
  if (due) {
    due = false;
    refresh();
  }
}

// An open form keeps the log position that its user saw, so that the node can refuse a stale decision.
const typed = "input:not([type=hidden]), select, textarea, details[open] input[name=reviewed], [data-passkey] :is(button, [role=alert])", kept = ".copy button";

function show(page) {
  if (document.querySelector("form[aria-busy]")) return; // the page must not change while a passkey signs it
  // Another call never inherits the elements of the previous one, such as its enabled button.
  const call = document.querySelector(".featured"), next = page.querySelector(".featured");
  if (call?.id !== next?.id) {
    call?.remove();
    document.querySelector(".notice.good")?.remove();
    if (call) next?.querySelector("[data-passkey]")?.setAttribute("data-replaces", "");
    if (next) scrollTo(0, 0);
  }
  const notice = document.querySelector(".notice"); // the fetched page has no notice, so copy it to keep the merge from reusing its element
  if (notice) page.getElementById("main").prepend(notice.cloneNode(true));
  Idiomorph.morph(document.getElementById("main"), page.getElementById("main"), {
    morphStyle: "outerHTML",
    callbacks: {
      beforeNodeMorphed: (old, fresh) => {
        if (old.matches?.("input[name=effect]")) old.toggleAttribute("data-denied", "denied" in fresh.dataset); // a warning can arrive later
        return !old.matches?.(typed);
      },
      beforeNodeRemoved: (old) => !old.matches?.(kept),
      beforeAttributeUpdated: (name, node) => name !== "open" || node.localName !== "details",
      afterNodeAdded: (node) => {
        if (node.matches?.("li, tr")) node.classList.add("changed");
      },
    },
  });
  document.title = page.title;
  document.dispatchEvent(new Event("shown"));
}

function follow() {
  source?.close();
  source = undefined;
  clearTimeout(watchdog);
  if (document.hidden) return; // a hidden tab stays disconnected to avoid putting load on the node
  source = new EventSource(follows);
  watch(silenceLimit);
  source.onopen = heard;
  source.addEventListener("alive", heard);
  source.onerror = () => {
    if (source.readyState === EventSource.CLOSED) refresh(); // the stream was rejected; the session may have ended
    watch(offline.hidden ? reconnectGrace : 2 * reconnectGrace);
  };
  source.onmessage = refresh;
}

if (follows) {
  follow();
  document.addEventListener("visibilitychange", () => {
    follow();
    if (!document.hidden) refresh();
  });
  document.addEventListener("unsigned", refresh);
  addEventListener("pagehide", () => source?.close());
  addEventListener("pageshow", (e) => e.persisted && follow());
}
