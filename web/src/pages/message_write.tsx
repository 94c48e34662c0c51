import { useState } from "preact/hooks";
import { change, Refusal } from "../api";
import { Dialog, Field } from "../dialog";

function headersOf(text: string) {
  return text
    .split(/\r?\n/)
    .filter(Boolean)
    .map((line) => {
      const [key, ...value] = line.split("=");
      if (!key || value.length === 0) throw new Refusal(`Write the header "${line}" as name=text.`);
      return { key, value: value.join("=") };
    });
}

export function WriteRecord({ topic, onClose }: { topic: string; onClose: () => void }) {
  const [nullValue, setNullValue] = useState(false);
  const run = async (form: FormData) =>
    change({
      action: "produce",
      topic,
      partition: Number(form.get("partition") || -1),
      key: form.get("key") || null,
      value: form.get("value") ?? "",
      nullValue,
      headers: headersOf(`${form.get("headers")}`),
    });
  return (
    <Dialog title="Write a record" action={{ label: "Write", run }} onClose={onClose}>
      <Field label="Key">
        <input name="key" placeholder="null" />
      </Field>
      <Field label="Value" hint="It is written with acks=all.">
        <textarea name="value" rows={5} disabled={nullValue} />
      </Field>
      <label class="switch">
        <input type="checkbox" checked={nullValue} onChange={(e) => setNullValue(e.currentTarget.checked)} /> Null, which deletes the key in
        a compacted topic
      </label>
      <Field label="Headers">
        <textarea name="headers" rows={2} placeholder="name=text, one in each line" />
      </Field>
      <Field label="Partition" hint="By default, it is the one that Java's client chooses for the key.">
        <input name="partition" type="number" min="0" max="2000000000" placeholder="That of the key" />
      </Field>
    </Dialog>
  );
}
