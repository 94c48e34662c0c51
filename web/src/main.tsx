// The console's frame: the login, the navigation, and the choice of the page.

import "./escapes";
import { render } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { currentToken, describe, get, logInFromAddress, post, SessionContext, setToken } from "./api";
import { Confirmation } from "./dialog";
import { Brokers } from "./pages/brokers";
import { Changes } from "./pages/changes";
import { ClientList, TopicClients } from "./pages/clients";
import { GroupList, GroupPage } from "./pages/groups";
import { LabPage } from "./pages/lab";
import { Login } from "./pages/login";
import { MessagesPage } from "./pages/messages";
import { Mirrors } from "./pages/mirrors";
import { Overview } from "./pages/overview";
import { QuorumPage } from "./pages/quorum";
import { Reassignments } from "./pages/reassignments";
import { SearchPage } from "./pages/search";
import { Security } from "./pages/security";
import { StandbyPage } from "./pages/standby";
import { TokenPage } from "./pages/token";
import { TopicPage } from "./pages/topic";
import { Partitions, Topics } from "./pages/topics";
import { Transactions } from "./pages/transactions";
import { type Route, useRoute } from "./router";
import type { Session } from "./types";
import { Page } from "./ui";

// Each entry has the first segment of its address, its title and the outline of its icon.
const entries = [
  ["", "Overview", "M3 3h6v8H3zM12 3h5v4h-5zM12 10h5v7h-5zM3 14h6v3H3z"],
  ["lab", "Lab", "M7 3h6M8 3v5l-4.5 8a.7.7 0 0 0 .6 1h11.8a.7.7 0 0 0 .6-1L12 8V3M6 12h8"],
  ["changes", "Changes", "M10 3a7 7 0 1 0 0 14 7 7 0 0 0 0-14zM10 6v4l3 2"],
  ["brokers", "Brokers", "M3 4h14v5H3zM3 11h14v5H3zM6 6.5h.1M6 13.5h.1"],
  ["quorum", "Quorum", "M8 3h4v4H8zM2 13h4v4H2zM14 13h4v4h-4zM8.5 7 5 13M11.5 7l3.5 6M6 15h8"],
  ["topics", "Topics", "M3 5h14M3 10h10M3 15h12"],
  ["partitions", "Partitions", "M3 4h14v12H3zM3 8h14M3 12h14M8 4v12"],
  ["groups", "Groups", "M7 9a2.5 2.5 0 1 0 0-5 2.5 2.5 0 0 0 0 5zM2 16c0-6 10-6 10 0M13 4.5a2.3 2.3 0 0 1 0 4.4M14.5 12q3.5.8 3.5 4"],
  ["clients", "Clients", "M3 4h14v9H3zM7 17h6M10 13v4"],
  ["transactions", "Transactions", "M6 3H3v14h3M14 3h3v14h-3M7 10l2 2 4-4"],
  ["reassignments", "Reassignments", "M3 7h13l-3-3M17 13H4l3 3"],
  ["mirrors", "Mirrors", "M10 2v16M7 6v8H2zM13 6v8h5z"],
  ["standby", "Standby", "M3 3h10v10H3zM7 13v4h10V7h-4"],
  ["security", "Security", "M10 2.5 16 5v5q0 5-6 7.5Q4 15 4 10V5z"],
] as const;

function content({ path, query }: Route, session: Session) {
  const [first = "", name, tab] = path;
  const id = query.get("id");
  const needsToken = (first === "lab" && session.lab) || (first === "topics" && (tab === "messages" || tab === "search"));
  if (session.limited && needsToken) return <TokenPage why={session.limited} />;
  if (first === "topics" && name && path.length <= 3) {
    if (tab === "clients") return <TopicClients key={name} name={name} />;
    if (tab === "search") return <SearchPage key={name} name={name} query={query} />;
    return tab === "messages" ? (
      <MessagesPage key={name} name={name} query={query} />
    ) : (
      <TopicPage key={name} name={name} tab={tab} query={query} />
    );
  }
  const pages: Record<string, preact.ComponentChildren> = {
    "": <Overview />,
    lab: session.lab ? <LabPage /> : <Missing text="The lab exists only in highwater dev --nodes 3." />,
    changes: <Changes query={query} />,
    brokers: <Brokers />,
    quorum: <QuorumPage />,
    topics: <Topics query={query} />,
    partitions: <Partitions query={query} />,
    groups: id === null ? <GroupList query={query} /> : <GroupPage key={id} id={id} />,
    clients: <ClientList query={query} />,
    transactions: <Transactions query={query} />,
    reassignments: <Reassignments />,
    mirrors: <Mirrors />,
    standby: <StandbyPage />,
    security: <Security query={query} />,
  };
  return (path.length <= 1 && pages[first]) || <Missing text="There is no page at this address." />;
}

function Missing({ text }: { text: string }) {
  return (
    <Page title="Not here" watched={{ data: text }}>
      {(data) => <p class="empty">{data}</p>}
    </Page>
  );
}

function Frame({ session }: { session: Session }) {
  const route = useRoute();
  const main = useRef<HTMLElement>(null);
  const place = `${route.path.join("/")} ${route.query.get("id")}`;
  const last = useRef(place);
  const [loggingIn, setLoggingIn] = useState(false);
  useEffect(() => setLoggingIn(false), [route, session.limited]);
  useEffect(() => {
    if (last.current !== place) {
      main.current?.focus({ preventScroll: true });
      scrollTo(0, 0);
    }
    last.current = place;
    const nav = document.querySelector("nav");
    if (!nav) return;
    // It is called now, and whenever the window's width changes.
    const observer = new ResizeObserver(() => nav.scrollTo((nav.querySelector<HTMLElement>("[aria-current]")?.offsetLeft ?? 0) - 100, 0));
    observer.observe(nav);
    return () => observer.disconnect();
  }, [place]);
  return (
    <div class="frame">
      <header class="side">
        <button type="button" class="skip" onClick={() => main.current?.focus()}>
          Skip to the content
        </button>
        <a class="brand" href="./">
          <img src="console/icon.svg" alt="" width="28" height="28" /> Highwater
        </a>
        <nav aria-label="Pages">
          {entries
            .filter(([path]) => path !== "lab" || session.lab)
            .map(([path, title, icon]) => (
              <a key={path} href={path || "./"} aria-current={path === (route.path[0] ?? "") ? "page" : undefined}>
                <svg viewBox="0 0 20 20" aria-hidden="true">
                  <path d={icon} />
                </svg>
                {title}
              </a>
            ))}
        </nav>
        <div class="who">
          {!session.anonymous && <strong>{session.user}</strong>}
          <span>
            {session.node}
            {!session.write && " · read-only"}
          </span>
          {session.limited ? (
            <button type="button" onClick={() => setLoggingIn(true)}>
              Log in
            </button>
          ) : (
            <button type="button" onClick={() => post("logout", {}).finally(() => setToken(null))}>
              Log out
            </button>
          )}
        </div>
      </header>
      <main ref={main} tabIndex={-1}>
        {loggingIn && session.limited ? <TokenPage why={session.limited} /> : content(route, session)}
      </main>
      <Confirmation />
    </div>
  );
}

function App() {
  const [{ session, token, error }, setState] = useState<{ session?: Session; token?: string | null; error?: string }>({});
  useEffect(() => {
    const load = () => {
      const token = currentToken();
      // The old user's pages go at once, because their requests would have the new user's rights.
      setState((old) => (old.token === token ? old : { error: old.error }));
      get<Session>("session").then(
        (session) => token === currentToken() && setState({ session, token }),
        (error) => {
          setState({ error: describe(error) });
          setTimeout(load, 2000);
        },
      );
    };
    addEventListener("session", load);
    addEventListener("hashchange", logInFromAddress);
    logInFromAddress().then(load);
  }, []);
  if (!session)
    return (
      <main class="login">
        {error && (
          <>
            <h1>Highwater</h1>
            <p class="notice bad" role="alert">
              {error}
            </p>
          </>
        )}
      </main>
    );
  if (session.login) return <Login form={session.login} />;
  return (
    <SessionContext.Provider value={session}>
      <Frame key={token} session={session} />
    </SessionContext.Provider>
  );
}

render(<App />, document.getElementById("app") ?? document.body);
