// Draws the views that `sluice ui` sends. The core decides about order, reasons and sentences, not this page. Every
// text goes through textContent, and the page's policy refuses markup from strings.
"use strict";

const $ = id => document.getElementById(id);

// ---- elements

const SVG = new Set(["svg", "path"]);

/** Creates an element. Its name may be followed by classes: h("td.number", {}, 3). */
function h(name, attributes, ...children) {
  const [tag, ...classes] = name.split(".");
  const node = SVG.has(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  if (classes.length) node.setAttribute("class", classes.join(" "));
  for (const [key, value] of Object.entries(attributes)) if (value) node.setAttribute(key, value);
  node.append(...children.flat(9).filter(it => it || it === 0));
  // Rows can have equal keys, as when one pod holds two workers, but `morph` must tell them apart.
  const repeats = new Map();
  for (const { dataset } of node.children) {
    const { key } = dataset;
    if (!key) continue;
    const earlier = repeats.get(key) ?? 0;
    repeats.set(key, earlier + 1);
    if (earlier) dataset.key = `${key} ${earlier}`;
  }
  return node;
}

/** Makes a node equal to another one. Equal parts are not touched, so the focus, a selection and open details stay. */
function morph(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeName !== fresh.nodeName || old.nodeType !== Node.ELEMENT_NODE) return old.replaceWith(fresh);
  for (const { name } of [...old.attributes]) if (!fresh.hasAttribute(name) && name !== "open") old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  const children = [...fresh.childNodes];
  const keys = new Set(children.map(child => child.dataset?.key));
  // Remove old nodes first. Then the others need not move: a node that moves loses the focus.
  for (const node of [...old.children]) if (node.dataset.key && !keys.has(node.dataset.key)) node.remove();
  const known = new Map([...old.children].map(node => [node.dataset.key, node]));
  children.forEach((child, at) => {
    const [there, key] = [old.childNodes[at], child.dataset?.key];
    const same = key ? known.get(key) : there?.dataset?.key ? undefined : there;
    if (!same) old.insertBefore(child, there ?? null);
    else {
      if (same !== there) old.insertBefore(same, there ?? null);
      morph(same, child);
    }
  });
  while (old.childNodes.length > children.length) old.lastChild.remove();
}

// ---- words

let late = 0; // milliseconds that this clock is behind the server's
let heard = 0; // when the last line of the server came
let still = 0; // the moment that the page shows, if it is not live: ages must not grow then

function duration(seconds) {
  const units = [[86400, "d"], [3600, "h"], [60, "min"], [1, "s"]];
  const at = units.findIndex(([size]) => seconds >= size);
  if (at < 0) return "0 s";
  const rest = at < 2 ? Math.floor(seconds % units[at][0] / units[at + 1][0]) : 0;
  return `${Math.floor(seconds / units[at][0])} ${units[at][1]}` + (rest ? ` ${rest} ${units[at + 1][1]}` : "");
}

const clock = time => new Date(time).toLocaleTimeString([], { timeStyle: "short" });
const since = time => duration(((still || Date.now() + late) - Date.parse(time)) / 1000);
/** The time since a moment. The page updates it every second, without the server. */
const age = time => time && h("time", { datetime: time, title: new Date(time).toLocaleString() }, since(time));
setInterval(() => document.querySelectorAll("time").forEach(node => {
  const text = since(node.dateTime);
  if (node.textContent !== text) node.textContent = text;
}), 1000);

const path = it => `${it.namespace}/${it.key ?? it.name}`;
const link = it => `#/${it.kind}/${path(it)}`;
/** Lets a long name wrap after a separator instead of within a word. Browsers do that only for hyphens. */
const wrappable = name => name.split(/(?<=[/.:_])/).map((part, index) => [index > 0 && h("wbr", {}), part]);
/** A lock's name is a user's text, so its writing direction must not affect its neighbours. */
const named = it => [h("span.faint", {}, `${it.namespace}/`), h("wbr", {}), h("bdi", {}, wrappable(it.label))];
const tags = row => [row.kind === "lock" && h("span.tag", {}, "lock"), row.rate && h("span.tag", {}, row.rate)];
/** The state of a limit or lock, with the reason for its pause, unless a message has that, and the age of the event that reports it. */
const state = row => [row.state, row.pauseReason && !row.message && [" (", h("bdi", {}, row.pauseReason), ")"], row.reported && h("span.faint", {}, " (reported ", age(row.reported), " ago)")];
const command = text => h("span.command", {}, h("code", {}, text), h("button", { type: "button", "data-copy": text, "aria-label": `Copy: ${text}` }, "Copy"));

let manual; // the address of the manual

/** Links the pages of the manual. Any other address may be a user's text. */
const linked = text => text.split(manual).map((part, index) => {
  if (index === 0) return part;
  const page = part.match(/^(?:[\w-]+\/)*[\w-]+\.md(?:#[\w-]+)?/)?.[0];
  return page ? [h("a.further", { href: manual + page, rel: "noreferrer" }, manual + page), part.slice(page.length)] : manual + part;
});

/**
 * Text in which commands between backticks can be copied, and times are those of this place. A user's text, quoted as ("...") or
 * lock "...", stays as it is.
 */
const prose = text => text.split(/((?:\(|lock )"(?:[^"\\]|\\.)*"|`[^`]+`|\d{4}-\d\d-\d\d(?:T[\d:]+Z| [\d:]+ UTC))/).map((part, at) => at % 2 === 0 ? linked(part)
  : part.endsWith('"') ? part
  : part[0] === "`" ? command(part.slice(1, -1))
  : new Date(part.replace(" UTC", "Z").replace(" ", "T")).toLocaleString([], { dateStyle: "medium", timeStyle: "short" }));

// ---- pictures; the same numbers stand beside them as text

/** Slots as cells, or as a bar if there are many. */
function cells(it) {
  const [most, step, gap] = [20, 8, 2];
  const slots = it.kind === "lock" ? 1 : it.slots;
  const used = it.kind === "lock" ? Math.min(it.inUse, 1) : it.inUse;
  const whole = most * step - gap;
  const bar = (from, to) => `M${from} 0H${to}V12H${from}Z`;
  const row = (from, to) => Array.from({ length: Math.max(to - from, 0) }, (_, at) => bar((from + at) * step, (from + at + 1) * step - gap)).join("");
  const part = (kind, d) => d && h(`path.${kind}`, { d });
  const parts = it.disabled || it.inUse === undefined ? []
    : Math.max(slots, used) > most ? [part("free", bar(0, whole)), part("used", used > 0 && bar(0, Math.max(whole * Math.min(used / slots, 1), 2)))]
    : [part("used", row(0, Math.min(used, slots))), part("over", row(slots, used)), part("free", row(used, slots))];
  return h("svg.cells", { "aria-hidden": "true", width: whole, height: 12 }, parts);
}

/** A value over time, drawn as steps, and a line for the highest possible value. */
function steps(past, value, most, line) {
  const [from, to] = [past[0][0], past.at(-1)[0]];
  const walk = value => past.map((it, at) => {
    const [x, y] = [((it[0] - from) / (to - from) * 600).toFixed(1), (60 - value(it) / most * 56).toFixed(1)];
    return at ? `H${x}V${y}` : `M0 ${y}`;
  }).join("");
  return h("svg.steps", { viewBox: "0 0 600 60", preserveAspectRatio: "none", "aria-hidden": "true" },
    h("path.area", { d: `${walk(value)}H600V60H0Z` }), h("path.edge", { d: walk(value) }), line && h("path.most", { d: walk(line) }));
}

// ---- views: each function turns the data of a view into a title and elements

/** A table with one row per item. A column is a heading and a function that returns its cell. A heading that begins with ">" is above numbers. */
function table(title, kind, items, key, columns) {
  const headings = columns.map(([text]) => h(text[0] === ">" ? "th.number" : "th", { scope: "col" }, text.replace(">", "")));
  const rows = items.map(item => h("tr", { "data-key": key(item) }, columns.map(([, cell]) => cell(item))));
  return h("section", {}, h("h2", {}, title), h(`table.${kind}`, { "aria-label": title }, h("colgroup", {}, columns.map(() => h("col", {}))),
    h("thead", {}, h("tr", {}, headings)), h("tbody", {}, rows)));
}

const amountCell = it => h("td.number", {}, it.slots ?? it.mode);
const ageCell = it => h("td.number", {}, age(it.since));

function used(it) {
  if (it.inUse === undefined) return it.missing ? "does not exist" : "unknown";
  if (it.kind === "lock") return ["free", "held"][it.inUse] ?? `${it.inUse} sharing`;
  return it.disabled ? "off" : `${it.inUse} of ${it.slots ?? "?"}`;
}
// The bar comes first, so that a large number has all the room it needs.
const use = it => h("td.use", {}, cells(it), h("span", {}, used(it)));

/** A mark at the beginning of each row, by which people find what needs them. The column State says the same in words. */
function dot(it) {
  const kind = it.tone === "bad" ? "bad" : it.blocked || it.tone === "notable" ? "notable" : it.inUse && !it.disabled ? "busy" : "idle";
  return h(`span.dot.${kind}`, { "aria-hidden": "true" });
}

function limitTable(title, kind, items, heading = "Limit", label = named) {
  return items.length > 0 && table(title, `limits.${kind}`, items, it => it.kind + path(it), [
    [heading, it => h("th", { scope: "row" }, dot(it), h("a", { href: link(it) }, label(it)), tags(it))],
    ["In use", use],
    [">Waiting", it => h("td.number", {}, it.blocked > 0 && it.blocked, it.blocked > 0 && h("span.unit", {}, " waiting"), it.elsewhere > 0 && h("span.name", {}, `+${it.elsewhere} elsewhere`))],
    [">Longest wait", ageCell],
    ["State", it => h("td", { class: it.tone }, state(it))],
  ]);
}

/** One line per problem: its cause in bold, and a link to the page that has the details. */
function troubles(items) {
  const cause = it => it.headline ?? it.message.slice(0, it.message.search(/[;:.] | \(|$/));
  const isWait = it => it.kind !== "Holder" && !["limit", "lock"].includes(it.first.kind);
  const item = it => h("li", { "data-key": it.who + it.reason + cause(it) },
    h("p", {}, h("b", {}, wrappable(cause(it))), " · ", h("a", { href: link(it.first) }, wrappable(it.who)), isWait(it) ? ", waiting for " : ", for ", age(it.first.since)));
  return items.length > 0 && h("section.trouble", {}, h("h2", {}, "Needs attention"), h("ul", {}, items.map(item)));
}

let places = new Map();

/** Keeps the rows in their order while the pointer or the focus is on one of them. */
function steady(items) {
  const key = it => it.kind + path(it);
  if ($("main").querySelector("tbody:hover, tbody :focus")) items = items.toSorted((left, right) => (places.get(key(left)) ?? 1e9) - (places.get(key(right)) ?? 1e9));
  places = new Map(items.map((it, at) => [key(it), at]));
  return items;
}

const more = (count, what) => count > 0 && h("p.faint", {}, `${count === true ? "More" : count + " more"} ${what}. Use the search to find them.`);

/** Limits without a queue. If there are many, they are one line until it is opened. */
function idle(limits, isCalm) {
  const rows = limitTable("Without a queue", "quiet", limits);
  return isCalm || limits.length <= 10 ? rows : h("details", {}, h("summary", {}, `${limits.length} limits and locks without a queue`), rows);
}

function all({ limits, trouble, waiting, unqueued, since, create, more: rest, idle: idleLocks }) {
  limits = steady(limits);
  const queued = limits.filter(it => it.blocked || it.elsewhere), quiet = limits.filter(it => !queued.includes(it));
  const title = waiting ? [`${waiting} waiting for slots`, since && [", the longest for ", age(since)]] : [limits.length + idleLocks ? "Nothing is waiting for slots" : "No limits or locks found"];
  return ["All limits", h("h1", {}, title), create && h("p", {}, "Create a limit with: ", command(create)),
    troubles(trouble), limitTable("With a queue", "busy", queued),
    unqueued > 0 && h("p.faint.unqueued", {}, `${unqueued} of the waiting requests ${unqueued === 1 ? "is" : "are"} in no known queue.`),
    idle(quiet, queued.length === 0), more(rest, "limits and locks"),
    idleLocks > 0 && h("p.faint", {}, `${idleLocks} idle ${idleLocks === 1 ? "lock" : "locks"} on demand. Use the search to find one.`)];
}

/** The user and the end time of a hold. */
function hold({ user, until }) {
  if (!until) return user && `Requested by ${user}`;
  const end = new Date(until), now = new Date(still || Date.now() + late);
  const time = end.toDateString() === now.toDateString() ? clock(end) : end.toLocaleString([], { dateStyle: "medium", timeStyle: "short" });
  return `Held by ${user ?? "an unknown user"} ${end > now ? `until ${time}` : "and expiring"}`;
}

/** Returns whether a page about the namespace `home` must name the namespace of each request. */
const isShared = (home, requests) => requests.some(it => it.namespace !== home);

/** A pod or claim, or several neighbours with the same owner. */
const who = namesNamespace => it => h("th", { scope: "row" }, h("a", { href: link(it) }, it.owner ?? it.name), namesNamespace && h("span.faint", {}, ` in ${it.namespace}`), h("span.name", {}, it.count > 1 ? h("a.further", { href: `#/find/${encodeURIComponent(it.owner)}` }, `${it.count} pods`) : it.owner && it.name, it.note && `${it.count > 1 || it.owner ? " · " : ""}${it.note}`),
  hold(it) && h("span.name", {}, hold(it)), it.message && h("span.notable.name", {}, prose(it.message)));

function past(it) {
  const [first, last] = [it.past[0], it.past.at(-1)];
  if (first[0] === last[0]) return h("p", {}, `${used(it)}${it.kind === "lock" ? "" : " in use"}, ${it.blocked} waiting`);
  const most = (at, least) => Math.max(least, ...it.past.map(sample => sample[at]));
  const length = last[0] - first[0];
  return h("figure", {},
    h("div.chart", {},
      h("span", {}, "In use"), steps(it.past, at => at[1], Math.max(most(1, 1), most(2, 1)), at => at[2]), h("b", {}, used(it)),
      h("span", {}, "Waiting"), steps(it.past, at => at[3], most(3, 4)), h("b", {}, it.blocked),
      h("span.axis", {}, h("span", {}, `${duration(length)} ago`), h("span", {}, "now"))));
}

function holders(title, people, namesNamespace) {
  const hasNames = people.some(it => it.slotNames);
  return table(title, "people", people, link, [
    ["Who", who(namesNamespace)],
    hasNames && ["Slot name", it => h("td.slot-names", {}, it.slotNames ?? "–")],
    [">Slots", amountCell],
    [">For", ageCell],
  ].filter(Boolean));
}

/** The slot names of a limit. A pause reason is a user's text, so it must not pass through `prose`. */
function slotNames(it) {
  const label = it => it.worker ? `${it.worker}:${it.name}` : it.name;
  const columns = [["Slot name", it => h("th", { scope: "row" }, label(it))], ["Reason", it => h("td", {}, it.reason)]];
  return it.slotNames && h("div.slot-names", { "data-key": "names" }, h("p", {}, `Slot names: ${it.slotNames}`), it.nameNotes.map(note => h("p", {}, prose(note))),
    it.pausedNames.length > 0 && table("Paused names", "paused", it.pausedNames, label, columns));
}

const waiters = (queue, namesNamespace) => table("Waiting", "people.queue", queue, link, [["Place", row => h("td.place", {}, row.place ?? "–")], ["Who", who(namesNamespace)], [">Slots", amountCell], [">For", ageCell]]);

const remarks = limit => limit.remarks.map(text => h("p.faint.note", {}, text, "."));

/** Content that is one line until it is opened. */
const folded = (key, summary, content) => h("details", { "data-key": key }, h("summary", {}, summary), content);

/** The body of a family's page. It starts with the longest queues and the waiting requests, and folds long lists so that those fit a screen. */
function family(limit, namesNamespace) {
  const [queuesMax, unfoldedMax] = [5, 10];
  const workerName = worker => wrappable(worker.label.slice(limit.key.length + 1));
  const workerTable = (title, kind, rows) => limitTable(title, `${kind}.workers`, rows, "Worker", workerName);
  const workers = steady(limit.workers);
  const first = workers.filter(worker => worker.blocked).slice(0, queuesMax);
  const rest = workers.filter(worker => !first.includes(worker));
  const restTable = [workerTable(first.length ? "Other workers" : "Workers", "quiet", rest), more(limit.moreWorkers, "workers")];
  const queued = rest.filter(worker => worker.blocked).length;
  const summary = `${rest.length + limit.moreWorkers} ${first.length ? "more " : ""}workers${queued ? `, ${limit.moreWorkers ? "at least " : ""}${queued} with a queue` : " without a queue"}`;
  const holding = holders("Holding", limit.holders, namesNamespace);
  return [h("p", {}, `${used(limit)} in use, ${limit.blocked} waiting`), remarks(limit), workerTable("Workers with a queue", "busy", first),
    limit.pausedWorkers.length > 0 && table("Paused workers", "paused", limit.pausedWorkers, paused => paused.worker, [
      ["Worker", paused => h("th", { scope: "row" }, h("a", { href: `${link(limit)}:${paused.worker}` }, wrappable(paused.worker)))],
      ["Reason", paused => h("td", {}, paused.reason)],
    ]),
    workers.length > unfoldedMax ? folded("workers", summary, restTable) : restTable,
    h("div.columns", { "data-key": "columns" }, waiters(limit.queue, namesNamespace), limit.holders.length > unfoldedMax ? folded("holders", "Holders", holding) : holding),
    limit.past[0][0] !== limit.past.at(-1)[0] && past(limit), slotNames(limit)];
}

function limit(it) {
  const title = `${it.namespace}/${it.label}`;
  const head = [h("h1", {}, named(it), it.kind === "lock" && h("span.tag", {}, "lock")), it.state && h("p", { class: it.tone }, state(it), it.message && [": ", prose(it.message)])];
  const omitted = [more(it.moreHolders, "holders"), more(it.moreWaiting, "waiting requests")];
  const shared = isShared(it.namespace, [...it.holders, ...it.queue]);
  // A limit that is missing or was not read has no history.
  if (it.past.length === 0) return [title, ...head, waiters(it.queue, shared), omitted];
  const body = it.perWorker ? family(it, shared) : [past(it), remarks(it), slotNames(it), h("div.columns", { "data-key": "columns" }, holders("Holding", it.holders, shared), waiters(it.queue, shared))];
  return [title, ...head,
    it.rate && h("p.rate", {}, `Rate limit: refills ${it.rate}${it.perWorker ? " for each worker" : ""}`),
    it.shares.length > 0 && h("p.shares", {}, `Shares${it.perWorker ? " of each worker" : ""}: ${it.shares.join(", ")}`), body, omitted,
    h("details", { "data-key": "changes" }, h("summary", {}, `Change this ${it.kind}`), h("dl", {}, it.changes.map(([what, how]) => [h("dt", {}, what), h("dd", {}, command(how))])))];
}

function why(it) {
  const columns = [
    ["Limit", it => h("th", { scope: "row" }, h("a", { href: link(it) }, named(it.row)), tags(it.row), it.slotNames && h("span.name.slot-names", {}, it.slotNames.join(", ")))],
    [">Slots", amountCell],
    ["In use", it => use(it.row)],
    [">Place", it => h("td.number", {}, it.held ? "held" : it.position ?? "–")],
  ];
  const limits = it.limits.map((detail, index) => ({ ...detail, row: it.requested[index] }));
  const sentence = text => `${text[0].toUpperCase()}${text.slice(1)}. `;
  const told = [it.brief.length > 0 && h("p.lead", {}, it.brief.map(sentence)), h("p.lines", {}, it.lines.map((line, index) => [index > 0 && "\n", prose(line)])),
    it.podRules && h("p", {}, `Requested by pod rules: ${it.podRules}.`)];
  return [it.name,
    h("p.crumb", {}, `${it.owner ?? it.kind} in ${it.namespace}`), h("h1", {}, it.name),
    h("div.answer", {}, told, hold(it) && h("p", {}, hold(it), "."), h("p.faint", {}, it.state === "Waiting" ? ["Has been waiting for ", age(it.since)] : it.how, "."), it.command && command(it.command)),
    h("p", {}, h("button", { type: "button", "data-copy": it.text.join("\n") }, "Copy explanation")),
    it.holders.length > 0 && holders("Current holders", it.holders, isShared(it.namespace, it.holders)),
    limits.length > 0 && table("Requested limits", "shares", limits, link, columns)];
}

function found({ limits, requests, more: rest, pending }) {
  const columns = [["Who", who(isShared(requests[0]?.namespace, requests))], ["State", it => h("td", {}, prose(it.state))], [">Age", ageCell]];
  const any = limits.length + requests.length > 0;
  return ["Search", h("h1", {}, any ? "Search results" : pending ? "Searching…" : "Nothing found"),
    !any && h("p", {}, "Search for limits and locks, and for the pods, claims, Jobs and Deployments that request them. To find any other pod, enter its full name."),
    limitTable("Limits", "quiet", limits),
    requests.length > 0 && table("Pods and claims", "people.results", requests, link, columns), more(rest, "limits, pods or claims")];
}

const gone = it => [it.message, h("h1", {}, it.message)];

const views = { all, limit, why, found, gone };

const nowhere = () => ["Not found", h("h1", {}, "Page not found"), h("p", {}, h("a.further", { href: "#/" }, "All limits"))];

let drawn; // the route on the screen

/** Draws a page that has no data of the server. */
function drawWithoutData(view, page) {
  drawn = view;
  draw(page);
  $("same").replaceChildren();
}

function draw([title, ...parts]) {
  document.title = `${title} · Sluice`;
  const focused = document.activeElement;
  morph($("main"), h("main", { id: "main", tabindex: "-1" }, parts));
  // A row that has moved has lost the focus.
  if (document.activeElement === document.body && focused?.isConnected) focused.focus({ preventScroll: true });
}

/** Puts the outage in the place of a view's headline, which becomes an ordinary line. */
function underOutage(title, alerts, parts) {
  const demote = part => part?.tagName === "H1" ? h("p.lead", {}, [...part.childNodes]) : part;
  return [`No leader · ${title}`, h("h1.bad", {}, "No leader is elected, so nothing is being granted"), alerts, parts.map(demote)];
}

function show({ now, old, fault, place, manual: address, same, warnings, leaderless, notes, shown }) {
  manual = address;
  still = old ? Date.parse(now) : 0;
  if (!old) late = Date.parse(now) - Date.now();
  const [title, ...parts] = views[shown.view](shown);
  const alerts = warnings.map(it => h("p.bad.note", { role: "alert" }, prose(it)));
  const page = leaderless ? underOutage(title, alerts, parts) : [title, alerts, parts];
  draw([...page, notes.map(it => h("p.faint.note", {}, it))]);
  morph($("same"), h("span", { id: "same" }, same.length > 0 && ["In a terminal: ", same.map(command)]));
  $("place").textContent = place;
  say(old ? `${fault} since ${clock(now)}` : fault ?? (leaderless ? "No leader" : "Live"));
}

/** Says why the page is not live, and stops the ages at the last news. */
function stop(why) {
  still ||= heard + late;
  say(why);
}

function say(text) {
  $("live").textContent = text;
  $("live").className = text === "Live" ? "" : "notable";
}

// ---- the server: one request for each open view, and a line in its answer for each change

// A browser that blocks cookies throws on any use of storage. The token then lasts until the page is reloaded.
let token;
try { token = localStorage.token; } catch { /* the link has the token */ }

/** Takes the token of a link that `sluice ui` has printed. A browser does not load the page anew for such a link, if it is open. */
function enter() {
  const given = new URLSearchParams(location.hash.slice(1)).get("token");
  if (!given) return;
  token = given;
  try { localStorage.token = given; } catch { /* see above */ }
  history.replaceState(null, "", "#/");
}

enter();
let asked = new AbortController();
let returnsTo = 0; // the scroll position of a page in the history, which applies once its data has arrived

/** The view in the address. Other fragments, such as #main, mean all limits. */
const route = () => location.hash.startsWith("#/") ? location.hash.slice(1) : "/";

/** The text of a search in the address. */
function searched() {
  try {
    return decodeURIComponent(route().match(/^\/find\/(.*)/)?.[1] ?? "");
  } catch { return ""; }
}

/** Fails after 12 seconds. The server sends a line every 5 seconds, so it is gone if nothing comes for so long. */
const silence = () => new Promise((_, fail) => setTimeout(fail, 12_000));

async function follow() {
  asked.abort();
  const { signal } = asked = new AbortController();
  const view = route();
  // A browser would resolve a search for ".." as a path.
  const address = `view/${view.slice(1).replaceAll("/", "%2F")}`;
  while (!signal.aborted) {
    let lines;
    try {
      const answer = await Promise.race([fetch(address, { headers: { authorization: `Bearer ${token}` }, signal }), silence()]);
      if (answer.status === 401) {
        const cause = token ? "This link has expired" : "This browser has not stored the token";
        drawWithoutData(view, [cause, h("h1", {}, cause), h("p", {}, "Open the link printed by sluice ui.")]);
        return stop(`${cause}. Open the link printed by sluice ui`);
      }
      if (answer.headers.get("content-type") !== "application/x-ndjson") return drawWithoutData(view, nowhere());
      lines = answer.body.pipeThrough(new TextDecoderStream()).getReader();
      for (let text = "", read; !(read = await Promise.race([lines.read(), silence()])).done;) {
        const [rest, newest] = (text + read.value).split("\n").reverse();
        text = rest;
        heard = Date.now();
        if (!newest) continue;
        const data = JSON.parse(newest);
        drawn = view;
        show(data);
        if (returnsTo) scrollTo(0, returnsTo);
        returnsTo = 0;
        if (opens === view) openBest(data.shown);
      }
    } catch { /* reported below */ }
    lines?.cancel().catch(() => {});
    if (signal.aborted) return;
    stop(heard ? `No connection since ${clock(heard)}` : "No connection");
    if (drawn !== view) drawWithoutData(view, ["No connection", h("h1", {}, "No connection to sluice ui"), h("p", {}, "If the command has exited, run it again and open its new link.")]);
    await new Promise(done => setTimeout(done, 1000));
  }
}

// ---- keys and clicks

addEventListener("hashchange", () => { enter(); $("search").value = searched(); follow(); $("main").focus(); scrollTo(0, 0); returnsTo = history.state?.top; });
history.scrollRestoration = "manual";
const recordScroll = () => drawn === route() && !returnsTo && history.replaceState({ top: scrollY }, "");
addEventListener("scrollend", recordScroll);
addEventListener("click", recordScroll);
document.addEventListener("visibilitychange", () => {
  if (document.hidden) return asked.abort();
  stop("Connecting…");
  follow();
});
document.querySelector(".skip").addEventListener("click", event => { event.preventDefault(); $("main").focus(); });

let typed = 0; // the timer that begins a search when typing pauses
let opens; // the search whose best result is to be opened
/** Opens the result that has exactly the searched name. Otherwise opens the first one, once the search has finished. */
function openBest({ limits, requests, pending }) {
  const results = [...limits, ...requests];
  const exact = results.find(result => (result.label ?? result.name) === searched());
  if (!exact && pending) return;
  opens = undefined;
  const best = exact ?? results[0];
  if (best) location.hash = link(best);
}
$("search").addEventListener("input", () => {
  const text = $("search").value.trim();
  opens = undefined;
  // A search is one entry in the browser's history, not one for each letter.
  history[searched() ? "replaceState" : "pushState"](null, "", text ? `#/find/${encodeURIComponent(text)}` : "#/");
  clearTimeout(typed);
  typed = setTimeout(follow, 150);
});
$("search").form.addEventListener("submit", event => {
  event.preventDefault();
  if (!searched()) return;
  clearTimeout(typed);
  opens = route();
  follow();
});
document.addEventListener("click", async ({ target }) => {
  if (!target.dataset.copy) return;
  const said = target.hasAttribute("aria-label") ? "Copy" : "Copy explanation";
  try {
    await navigator.clipboard.writeText(target.dataset.copy);
    target.textContent = "Copied";
  } catch { target.textContent = "Clipboard is blocked"; }
  setTimeout(() => target.textContent = said, 1500);
});
document.addEventListener("keydown", event => {
  const typing = event.target === $("search");
  if (event.key === "/" && !typing && $("keys").checked) { event.preventDefault(); $("search").select(); }
  const links = [...document.querySelectorAll("main th > a")];
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  const next = links[links.indexOf(document.activeElement) + step];
  if (next && (typing || links.includes(document.activeElement))) { event.preventDefault(); next.focus(); }
});
$("search").value = searched();
returnsTo = history.state?.top;
follow();
