// Progressive enhancements: keyboard shortcuts, copy buttons and local times.
const off = "effectd-without-keys";
const help = document.createElement("dialog");
help.setAttribute("aria-label", "Keyboard shortcuts");
help.innerHTML = `<h2>Keyboard shortcuts</h2><dl></dl>
<p><label><input type="checkbox"> Enable shortcuts</label></p><form method="dialog"><button autofocus>Close</button></form>`;
document.body.append(help);

const entries = [...document.querySelectorAll(".top nav a[data-key]")];
const list = help.querySelector("dl");
const keys = [...entries.map((a) => [a.dataset.key, a.textContent]), ["/", "Find an effect"], ["j k", "Next and previous"], ["Enter", "Open"], ["x", "Select"], ["?", "Show this list"]];
for (const [key, what] of keys) {
  const dt = document.createElement("dt"), dd = document.createElement("dd"), kbd = document.createElement("kbd");
  kbd.textContent = key;
  dt.append(kbd);
  dd.textContent = what;
  list.append(dt, dd);
}
const use = help.querySelector("input");
use.checked = !localStorage.getItem(off);
use.onchange = () => (use.checked ? localStorage.removeItem(off) : localStorage.setItem(off, "1"));

for (const button of document.querySelectorAll("button.keys")) {
  button.hidden = false;
  button.onclick = () => help.showModal();
}

function move(by) {
  const all = [...document.querySelectorAll("main a.what")];
  const at = all.findIndex((a) => a === document.activeElement);
  all[Math.min(all.length - 1, Math.max(0, at < 0 ? 0 : at + by))]?.focus();
}

function find() {
  (document.getElementById("search") ?? document.getElementById("find"))?.select();
}

document.addEventListener("keydown", (e) => {
  if (e.ctrlKey || e.metaKey || e.altKey || !entries.length || !use.checked || help.open) return;
  if (e.target.closest("input:not([type=checkbox]), select, textarea")) return;
  const entry = entries.find((a) => a.dataset.key === e.key);
  if (entry) entry.click();
  else if (e.key === "j") move(+1);
  else if (e.key === "k") move(-1);
  else if (e.key === "x") document.activeElement.closest("tr, li")?.querySelector("input[type=checkbox]")?.click();
  else if (e.key === "/") find();
  else if (e.key === "?") help.showModal();
  else return;
  e.preventDefault();
});
// Close open menus on Escape or on a click outside them.
function closeMenus(e) {
  for (const menu of document.querySelectorAll(".who[open]")) {
    if (e.key === "Escape" || (e.type === "click" && !menu.contains(e.target))) menu.open = false;
  }
}
document.addEventListener("click", closeMenus);
document.addEventListener("keydown", closeMenus);
if (location.hash === "#search") document.getElementById("search")?.focus();

function addCopyButtons() {
  for (const pre of document.querySelectorAll(".copy")) {
    if (pre.querySelector("button")) continue;
    const text = pre.textContent, button = document.createElement("button");
    button.type = "button";
    button.textContent = "Copy";
    button.onclick = async () => {
      await navigator.clipboard.writeText(text);
      button.textContent = "Copied";
      setTimeout(() => (button.textContent = "Copy"), 1500);
    };
    pre.append(button);
  }
}
// effectd displays UTC or a chosen zone. Add the local time to each tooltip.
function addLocalTimes() {
  for (const t of document.querySelectorAll("time")) t.title = `${t.title.split(" · ")[0]} · ${new Date(t.dateTime).toLocaleString()}`;
}

// The "All" checkbox toggles every effect in its form, but never selects one that was denied before or repeats a call.
function bindSelectAll() {
  for (const label of document.querySelectorAll("label.every")) {
    const box = label.querySelector("input"), all = () => [...label.closest("form").querySelectorAll("input[name=effect]")];
    label.hidden = false;
    box.onchange = () => all().forEach((one) => (one.checked = box.checked && !("denied" in one.dataset)));
  }
}

// A button with data-counts shows how many effects are selected in its form.
function countSelected() {
  for (const button of document.querySelectorAll("button[data-counts]")) {
    const n = button.form.querySelectorAll("input[name=effect]:checked").length;
    button.disabled = n === 0;
    button.textContent = `${button.dataset.counts} ${n || ""} selected`;
  }
}
document.addEventListener("change", countSelected);
addEventListener("pageshow", countSelected);

// Time zone fields suggest the browser's own zone first.
if (document.querySelector("input[list=zones]")) {
  const zones = document.createElement("datalist");
  zones.id = "zones";
  for (const name of new Set([Intl.DateTimeFormat().resolvedOptions().timeZone, "UTC", ...Intl.supportedValuesOf("timeZone")])) zones.append(new Option(name));
  document.body.append(zones);
}

function enhance() {
  countSelected();
  addCopyButtons();
  bindSelectAll();
  addLocalTimes();
}
enhance();
document.addEventListener("shown", enhance);
document.querySelector(".top nav [aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" });
