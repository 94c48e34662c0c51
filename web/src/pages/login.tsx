import { useState } from "preact/hooks";
import { describe, post, setToken } from "../api";
import { Field } from "../dialog";
import type { LoginForm } from "../types";

async function logIn(form: FormData) {
  const texts = await Promise.all(form.getAll("files").map((file) => (file instanceof File ? file.text() : "")));
  form.delete("files");
  setToken((await post<{ token: string }>("login", { ...Object.fromEntries(form), pem: texts.join("\n") })).token);
}

export function Login({ form }: { form: LoginForm }) {
  const [mechanism, setMechanism] = useState(form.mechanisms[0]);
  const [error, setError] = useState("");
  const impossible = form.sasl && !mechanism;
  return (
    <main class="login">
      <form
        class="card"
        onSubmit={(e) => {
          e.preventDefault();
          setError("");
          logIn(new FormData(e.currentTarget)).catch((failure) => setError(describe(failure)));
        }}
      >
        <h1 class="brand">
          <img src="console/icon.svg" alt="" width="32" height="32" /> Highwater
        </h1>
        <p class="muted">Log in as you would with a Kafka client. Your ACLs decide what you see.</p>
        {impossible && (
          <p class="notice warn">
            The listener only offers Kerberos, which the console can't use. An administrator can name another one with logins in
            highwater.console.listener.name.
          </p>
        )}
        {mechanism && (
          <Field label="Mechanism">
            <select name="mechanism" value={mechanism} onChange={(e) => setMechanism(e.currentTarget.value)}>
              {form.mechanisms.map((m) => (
                <option key={m}>{m}</option>
              ))}
            </select>
          </Field>
        )}
        {mechanism === "OAUTHBEARER" && (
          <Field label="Token">
            <input name="token" type="password" autocomplete="off" required />
          </Field>
        )}
        {mechanism && mechanism !== "OAUTHBEARER" && (
          <>
            <Field label="User">
              <input name="user" autocomplete="username" autocapitalize="none" required />
            </Field>
            <Field label="Password">
              <input name="password" type="password" autocomplete="current-password" required />
            </Field>
          </>
        )}
        {form.certificate && (
          <>
            <Field label="Certificate and key" hint="PEM files. The node keeps them in memory until you log out.">
              <input name="files" type="file" multiple required />
            </Field>
            <Field label="Passphrase of the key, if it has one">
              <input name="keyPassword" type="password" autocomplete="off" />
            </Field>
          </>
        )}
        {error && (
          <p class="notice bad" role="alert">
            {error}
          </p>
        )}
        {!impossible && (
          <button type="submit" class="primary">
            Log in
          </button>
        )}
      </form>
    </main>
  );
}
