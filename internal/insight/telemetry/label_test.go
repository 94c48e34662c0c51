package telemetry

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

func message(number protowire.Number, parts ...string) string {
	return string(appendField(nil, number, []byte(strings.Join(parts, ""))))
}

func attribute(key, value string) string {
	return message(1, message(1, key), message(2, message(1, value)))
}

func TestLabel(t *testing.T) {
	labels := []Attribute{{"principal", "User:a"}}
	ours, group := attribute("principal", "User:a"), attribute("group_id", "g")
	a, b := message(2, "a"), message(2, "b")
	f := func(in, want string, wantErr error) {
		t.Helper()
		if got, err := Label([]byte(in), labels, 100); string(got) != want || !errors.Is(err, wantErr) {
			t.Errorf("%q: %q, %v, want %q", in, got, err, want)
		}
	}
	f(message(1, a), "\n\x1c\n\x17\n\x15\n\tprincipal\x12\b\n\x06User:a\x12\x01a", nil)
	f(message(1, a, message(1, attribute("principal", "User:admin"), group, "\x10\x07"), message(3, "url")),
		message(1, message(1, group, "\x10\x07", ours), a, message(3, "url")), nil)
	f(message(1, a)+message(1, b)+message(1, message(1, group), a), message(1, message(1, ours), a, b)+message(1, message(1, group, ours), a), nil)
	f(strings.Repeat(message(1), 50), "", nil)
	f(strings.Repeat(message(1, a)+message(1, a, message(3)), 8), "", errResources)
	whole := message(1, message(1, group), a)
	for i := 1; i < len(whole); i++ {
		f(whole[:i], "", errMalformed)
	}
	f(message(1, message(1, "\n\x05"), a), "", errMalformed)
	for _, number := range []uint64{0, 1<<29 | 1, 1<<32 | 1} {
		tag := protowire.AppendVarint(nil, number<<3|uint64(protowire.BytesType))
		f(message(1, a, string(protowire.AppendString(tag, attribute("principal", "User:admin")))), "", errMalformed)
	}
	f(message(1, a, "\x23", message(1, attribute("principal", "User:admin")), "\x24"), "", errMalformed) // a group

	labels[0].Value = "\xff" + strings.Repeat("é", 200)
	if got, _ := Label([]byte(message(1, a)), labels, 100); string(got) != message(1, message(1, attribute("principal", strings.Repeat("é", 127))), a) {
		t.Errorf("a long label: %q", got)
	}
}

func FuzzLabel(f *testing.F) {
	f.Add([]byte(message(1, message(1, attribute("principal", "x")), message(2, "a"))))
	labels := testClient().Labels(1)
	f.Fuzz(func(t *testing.T, in []byte) {
		once, err := Label(in, labels, 1<<20)
		if err != nil {
			return
		}
		if twice, err := Label(once, labels, 1<<30); err != nil || len(twice) > len(once) || (len(once) > 0 && !bytes.Contains(twice, []byte("User:a"))) {
			t.Errorf("%q became %q, %v", once, twice, err)
		}
	})
}
