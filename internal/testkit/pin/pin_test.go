package pin

import (
	"fmt"
	"strings"
	"testing"
)

func TestChanges(t *testing.T) {
	// f changes a released format, and checks it before and after make formats.
	f := func(released, now Format, before, after string) {
		t.Helper()
		dir, all := t.TempDir(), Formats{"f": now}
		expect := func(err error, want string) {
			t.Helper()
			if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
		expect(Formats{"f": released}.write(dir, "1.0.0"), "")
		expect(all.check(dir), before)
		expect(all.write(dir, unreleased), "")
		expect(all.check(dir), after)
		expect(all.write(dir, "1.0.0"), "never change")
		expect(Formats{}.check(dir), "no longer lists")
	}
	f(Text("a"), Text("a"), "", "")
	f(Text("a"), Text("b"), "want a", "want a")

	list := JSON[[]struct{ A int }]()
	f(list, list, "", "")
	f(list, JSON[[]struct{ B int }](), ".A is <nil>", ".A is <nil>")
	f(list, JSON[[]struct{ A string }](), "cannot unmarshal", "cannot unmarshal")
	f(list, JSON[[]struct{ A, B int }](), `no golden value has ["[0].B"]`, "")

	type value struct{ a, b, c byte }
	_ = value{c: 1} // the codec forgets this field
	plain := Codec[value]{
		Encode:    func(v value) []byte { return []byte{v.a, v.b} },
		Decode:    func(b []byte) (value, error) { return value{a: b[0], b: b[1]}, nil },
		NotStored: []string{".c"},
	}
	swapped, longer, forgetful, onlyRead := plain, plain, plain, plain
	swapped.Encode = func(v value) []byte { return []byte{v.b, v.a} }
	swapped.Decode = func(b []byte) (value, error) { return value{b: b[0], a: b[1]}, nil }
	longer.Encode = func(v value) []byte { return []byte{v.a, v.b, 0} }
	forgetful.NotStored, onlyRead.Encode = nil, nil
	f(plain.Format(), plain.Format(), "", "")
	f(plain.Format(), onlyRead.Format(), "", "")
	f(plain.Format(), swapped.Format(), ".a is read as", ".a is read as")
	f(plain.Format(), longer.Format(), "is written as", "is written as")
	f(plain.Format(), forgetful.Format(), `no golden value has [".c"]`, ".c is read as")
}
