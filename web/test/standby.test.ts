import assert from "node:assert/strict";
import { after, test } from "node:test";
import { cleanUp, file, hostile, inspect, open, path, press, run, see, startDev, stop, withPorts } from "./harness";

after(cleanUp);

function startWest() {
  return withPorts(async (port) => {
    const properties = file(
      "west.properties",
      `process.roles=broker,controller
node.id=2
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:${port},CONTROLLER://127.0.0.1:${port + 1}
controller.quorum.voters=2@127.0.0.1:${port + 1}
log.dirs=${path(`west-${port}`)}
highwater.http.listener=http://:${port + 2}
highwater.console.cluster.name=west ${hostile}
`,
    );
    await run(["storage", "format", "-t", "Zp4hN7sLQe2uWb9xKd6TgA", "-c", properties, "--ignore-formatted"]);
    await run(["server-start", properties], { until: /Kafka Server started/ });
    return { bootstrap: `127.0.0.1:${port}`, url: `http://127.0.0.1:${port + 2}/` };
  });
}

test("is it safe to promote?", async () => {
  const east = await startDev(1, "east");
  const west = await startWest();
  await east.tool("console-producer --topic orders", [], { input: "a\n" });
  const page = await open(`${west.url}standby`);
  await see(page, "This cluster is not part of a pair.");
  await inspect(page, "standby-empty");

  await run(["standby", "follow", "--bootstrap-server", west.bootstrap, "--source", east.bootstrap, "--yes"]);
  await see(page, "This standby keeps up with its primary.");
  await see(page, `west ${hostile} · standby`);
  await inspect(page, "standby");
  await press(page, "Is it safe to promote?");
  await see(page, "No, it is not safe.");
  await press(page, "Close");

  await stop(east.child, "SIGKILL");
  await page.goto(west.url);
  await see(page, "The primary doesn't answer, and this standby serves no clients.");
  await page.getByRole("link", { name: "the standby's page" }).click();
  await see(page, "A promotion would lose at least 0 records");
  await inspect(page, "standby-broken");
  await press(page, "Is it safe to promote?");
  await see(page, "Yes, if you are sure that the other cluster is down.");
  await inspect(page, "standby-plan");
  await press(page, "Close");

  const [program, ...words] = (await page.locator("pre").innerText()).split(" ");
  assert.equal(program, "highwater");
  const { output } = await run([...words, "--yes"]);
  assert.match(output, /Plan for cluster/); // so the question has promoted nothing
  await see(page, "Clients can work, but something needs attention.");
  await see(page, `west ${hostile} · primary`);
});
