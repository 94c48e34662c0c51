package metadata

import (
	"fmt"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/schema"
)

var manyConfigs = Resource{ResourceBroker, "-1"}

func setConfig(name string, value *string) *schema.ConfigRecord {
	return &schema.ConfigRecord{ResourceType: int8(manyConfigs.Type), ResourceName: manyConfigs.Name, Name: name, Value: value}
}

// One resource has several configs for each kept topic. A copy for each record would make a
// snapshot or a large deletion cost the square of their number.
func TestConfigRecordsShareOneCopy(t *testing.T) {
	const records = 2000
	d, copies := NewDelta(Empty()), 0
	var last *ConfigEntry
	for i := range records {
		replay(t, d, setConfig(fmt.Sprint(i), text("v")))
		if first := &d.Image().Config(manyConfigs).Entries[0]; first != last {
			last, copies = first, copies+1
		}
	}
	if copies > 30 {
		t.Errorf("%d records made %d copies", records, copies)
	}
}

func TestConfigRecordsLeaveOlderImages(t *testing.T) {
	d := NewDelta(Empty())
	var images []*Image
	var wants [][]ConfigEntry
	f := func(want []ConfigEntry, records ...schema.Record) {
		t.Helper()
		replay(t, d, records...)
		image, _ := d.Apply()
		images, wants = append(images, image), append(wants, want)
		for i, image := range images {
			if c := image.Config(manyConfigs); (c == nil) != (wants[i] == nil) || (c != nil && !slices.Equal(c.Entries, wants[i])) {
				t.Fatalf("image %d has %v, want %v", i, c, wants[i])
			}
		}
	}
	one, two := text("1"), text("2")
	f([]ConfigEntry{{"a", "1"}, {"b", "1"}, {"d", "1"}}, setConfig("d", one), setConfig("a", one), setConfig("b", one))
	f([]ConfigEntry{{"a", "2"}, {"c", "1"}, {"d", "1"}}, setConfig("a", two), setConfig("c", one), setConfig("b", nil), setConfig("x", nil))
	f([]ConfigEntry{{"c", "1"}, {"d", "1"}}, setConfig("a", nil), &schema.BeginTransactionRecord{}, setConfig("c", two), &schema.AbortTransactionRecord{})
	f([]ConfigEntry{{"e", "2"}}, setConfig("c", nil), setConfig("d", nil), setConfig("e", two))
	f(nil, setConfig("e", nil))
}
