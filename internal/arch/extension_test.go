package arch

import (
	"strings"
	"testing"
)

// TestOneHomeForTaggedFields keeps our tags in package extension, which checks for collisions.
func TestOneHomeForTaggedFields(t *testing.T) {
	for _, f := range files(t) {
		kafkasOwn := strings.HasPrefix(f, "internal/schema/") || strings.HasPrefix(f, "internal/zookeeper/zkbroker/")
		product := strings.HasPrefix(f, "internal/") && strings.HasSuffix(f, ".go") && !strings.HasSuffix(f, "_test.go")
		if product && !kafkasOwn && strings.Contains(read(t, f), "UnknownTags.Set(") {
			t.Errorf("%s sets a tagged field by its number; declare it in internal/kafka/extension", f)
		}
	}
}
