// Watches one page of the API, and reconnects when the stream fails.

// The controller sends an event at least every 1.5 seconds.
const LOST_AFTER_MILLIS = 5_000;
// An open connection that delivers no events for this long is replaced.
const RECONNECT_AFTER_MILLIS = 12_000;
const RETRY_MILLIS = 2_000;

export const stream = {
  page: null, // the last `page` event
  isOutdated: false, // whether `page` answers an earlier query
  time: null, // the last `time` event
  error: null, // { status, message } of a rejected request
  connection: "connecting", // or "live" or "lost"
  checkedAt: null, // when `page` was last known to be current
  lastEventAt: 0,
  serverOffset: 0, // controller clock minus browser clock, in milliseconds
  onChange: () => {},
};

let target = null;
let source = null;
let openedAt = 0;

// While only the query changes, the page stays for what surrounds its table, such as the search box.
export function watch(path, parameters) {
  const query = String(new URLSearchParams(parameters));
  if (target?.path !== path) stream.page = null;
  if (target?.query !== query) stream.isOutdated = true;
  stream.error = null;
  target = { path, query };
  connect();
}

function connect() {
  source?.close();
  // A hidden tab costs the controller nothing, and leaves the browser's few connections to other tabs.
  if (document.hidden) return;
  openedAt = Date.now();
  const url = `api/v1/${target.path}?${target.query}`;
  const current = new EventSource(`${url}&watch=true`);
  source = current;
  current.addEventListener("page", ({ data }) =>
    update({ page: JSON.parse(data), isOutdated: false, error: null, connection: "live" }),
  );
  current.addEventListener("time", ({ data }) => {
    const [time, now] = [JSON.parse(data), Date.now()];
    // Another tab has logged in, and everything that this one has loaded belongs to the previous user.
    if (stream.time && stream.time.user !== time.user) {
      current.close();
      return location.reload();
    }
    const checked = time.pageAgeMillis !== null && { checkedAt: now - time.pageAgeMillis, connection: "live" };
    update({ time, lastEventAt: now, serverOffset: time.now - now, ...checked });
  });
  current.onerror = async () => {
    const isRejected = current.readyState === EventSource.CLOSED;
    current.close();
    const error = isRejected ? await fetchError(`${url}&watch=true`) : null;
    if (current !== source) return;
    // Data that the user may no longer see is removed. After other failures, it stays and is marked as stale.
    if (error?.status < 500) update({ error, page: null, connection: "connecting" });
    else update({ error, connection: stream.checkedAt === null ? "connecting" : "lost" });
  };
}

// EventSource does not expose the response, so request it again.
async function fetchError(url) {
  try {
    const response = await fetch(url);
    if (!response.ok) return { status: response.status, message: await response.text() };
    await response.body.cancel();
  } catch {
    // The connection banner reports this.
  }
  return null;
}

function update(changes) {
  Object.assign(stream, changes);
  stream.onChange();
}

// Called every second.
export function checkConnection() {
  // A retry cannot succeed until the user logs in.
  if (document.hidden || stream.error?.status === 401) return;
  const idleMillis = Date.now() - Math.max(stream.lastEventAt, openedAt);
  if (stream.connection === "live" && idleMillis > LOST_AFTER_MILLIS) stream.connection = "lost";
  if (idleMillis > (source?.readyState === EventSource.CLOSED ? RETRY_MILLIS : RECONNECT_AFTER_MILLIS)) connect();
}

document.addEventListener("visibilitychange", connect);
