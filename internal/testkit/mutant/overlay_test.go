package mutant

import (
	"strings"
	"testing"
)

func TestAddMutants(t *testing.T) {
	const src = `package p

const limit = 5

func small(n int) bool { return n < limit }

func (s *set) add(n int) {
	if small(n) {
		s.all = append(s.all, n) // the limit is exclusive
	}
}
`
	f := func(want string, edits ...Edit) {
		t.Helper()
		got, name, err := addMutants("p/p.go", "P", src, []Mutant{{Name: "Other", Edits: []Edit{{"p/q.go", "all", ""}}}, {Name: "M", Edits: edits}})
		if err != nil {
			got = err.Error()
		}
		if name != "p" || !strings.Contains(got, want) {
			t.Errorf("%q: package %s\n%s\nwant\n%s", edits, name, got, want)
		}
	}
	f(src)
	f(`
func small(n int) bool {if isMutant("M") {/*line P, mutant M:5:25*/ return true 
};/*line P:5:25*/ return n < limit }
`, Edit{"p/p.go", "n < limit", "true"})
	f(`
func (s *set) add(n int) {if isMutant("M") {/*line P, mutant M:7:27*/
	if true {
		 // the limit is exclusive
	}

return
};/*line P:7:27*/
	if small(n) {
`, Edit{"p/p.go", "small(n)", "true"}, Edit{"p/p.go", "s.all = append(s.all, n)", ""})
	f("mutant M must be adapted to new code: the functions of internal/p/p.go contain this text 2 times, not once:\ns.all", Edit{"p/p.go", "s.all", ""})
	f("0 times", Edit{"p/p.go", "limit = 5", "limit = 6"}) // not in a function
}
