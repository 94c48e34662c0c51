package arch

import (
	"cmp"
	"path"
	"regexp"
	"strings"
	"testing"
)

// maxMethods limits the methods of a type. A limit on files alone only moves the growth into types.
const maxMethods = 150

// methodLimits has the types with another limit.
var methodLimits = map[string]int{
	"internal/node.Node":             90,
	"internal/partition/storage.Dir": 70,
}

// receiver matches the start of a method in formatted code.
var receiver = regexp.MustCompile(`(?m)^func \((?:\w+ )?\*?(\w+)`)

// TestMethods counts the methods that each type declares outside of tests and generated files.
func TestMethods(t *testing.T) {
	counts := map[string]int{}
	for _, f := range files(t) {
		if path.Ext(f) != ".go" || strings.HasSuffix(f, "_test.go") || strings.HasPrefix(path.Base(f), "zz_generated_") {
			continue
		}
		for _, m := range receiver.FindAllStringSubmatch(read(t, f), -1) {
			counts[path.Dir(f)+"."+m[1]]++
		}
	}
	for name, count := range counts {
		if limit := cmp.Or(methodLimits[name], maxMethods); count > limit {
			t.Errorf("%s has %d methods, more than %d: give a part with its own state its own type", name, count, limit)
		}
	}
	for name := range methodLimits {
		if counts[name] == 0 {
			t.Errorf("methodLimits lists %s, which has no methods", name)
		}
	}
}
