// Live updates. On each server-sent event, fetch the page again and merge the changes into the DOM.
// Form input, selections and expanded sections are preserved.
const follows = document.body.dataset.live, statusLine = document.getElementById("follows");
let source, reading = false, due = false;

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

const typed = "input:not([type=hidden]), select, textarea", kept = ".said, .copy button";

function show(page) {
  Idiomorph.morph(document.getElementById("main"), page.getElementById("main"), {
    morphStyle: "outerHTML",
    callbacks: {
      beforeNodeMorphed: (old) => !old.matches?.(typed),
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
  if (document.hidden) return; // hidden tabs put no load on the node
  source = new EventSource(follows);
  source.onopen = () => (statusLine.textContent = "live updates on");
  source.onerror = () => {
    statusLine.textContent = "no connection to the node";
    if (source?.readyState === EventSource.CLOSED) setTimeout(refresh, 1000); // the node rejected the stream; refresh to find out why
  };
  source.onmessage = refresh;
}

if (follows) {
  follow();
  document.addEventListener("visibilitychange", () => {
    follow();
    if (!document.hidden) refresh();
  });
  addEventListener("pagehide", () => source?.close());
}
