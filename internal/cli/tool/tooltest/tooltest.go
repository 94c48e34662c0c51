package tooltest

import (
	"bytes"
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/highwater/highwater/internal/cli/tool"
)

// Call runs a tool in this process.
func Call(t *testing.T, run func(*tool.Env) int, args ...string) (status int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	status = run(&tool.Env{Name: "kafka-test", Args: args, Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Context: ctx, Stoppable: func() {}})
	return status, out.String(), errs.String()
}

// CallNative is Call for a tool that is called as highwater NAME.
func CallNative(t *testing.T, run func(*tool.Env) int, args ...string) (status int, stdout, stderr string) {
	t.Helper()
	return Call(t, func(e *tool.Env) int { e.Native = true; return e.Run(run) }, args...)
}

// WriteIn writes a file in dir and returns its path.
func WriteIn(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// UTF16 encodes s as PowerShell's > does: in UTF-16 with a byte order mark.
func UTF16(s string) string {
	out := []byte("\xff\xfe")
	for _, u := range utf16.Encode([]rune(s)) {
		out = binary.LittleEndian.AppendUint16(out, u)
	}
	return string(out)
}

// DynamicConfig writes the configuration of an unformatted node with a dynamic quorum.
func DynamicConfig(t *testing.T) string {
	dir := t.TempDir()
	file := filepath.Join(dir, "server.properties")
	text := `process.roles=broker,controller
node.id=1
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093
controller.quorum.bootstrap.servers=127.0.0.1:9093
log.dirs=` + dir + "/data\n"
	if err := os.WriteFile(file, []byte(text), 0o666); err != nil {
		t.Fatal(err)
	}
	return file
}

// PlainModule is the start of a JAAS entry for SASL/PLAIN.
const PlainModule = "org.apache.kafka.common.security.plain.PlainLoginModule required "

// WritePlan writes a JSON file in a new directory and returns its path.
func WritePlan(t *testing.T, plan string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "plan.json")
	if err := os.WriteFile(file, []byte(plan), 0o666); err != nil {
		t.Fatal(err)
	}
	return file
}
