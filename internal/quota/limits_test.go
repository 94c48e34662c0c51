package quota

import (
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/metadata"
)

// quotaOf returns a quota for an entity like "user=u client-id". A type without a name means the
// default.
func quotaOf(entity, key string, value float64) *metadata.ClientQuota {
	q := &metadata.ClientQuota{Values: []metadata.QuotaValue{{Key: key, Value: value}}}
	for part := range strings.FieldsSeq(entity) {
		kind, name, named := strings.Cut(part, "=")
		e := metadata.QuotaEntity{Type: kind}
		if named {
			e.Name = &name
		}
		q.Entity = append(q.Entity, e)
	}
	return q
}

// Each quota is more specific than all those before it.
func TestPrecedence(t *testing.T) {
	var quotas []*metadata.ClientQuota
	f := func(entity, user, clientID string, withoutClientID float64) {
		t.Helper()
		want := float64(len(quotas) + 1)
		quotas = append(quotas, quotaOf(entity, "consumer_byte_rate", want))
		slices.Reverse(quotas)
		l := NewLimits(slices.Values(quotas))
		if group, limit := l.Find(Fetch, "u", "c"); limit != want || group != (Group{Fetch, user, clientID}) {
			t.Errorf("%s: limit %v for %+v", entity, limit, group)
		}
		if _, limit := l.Find(Fetch, "u", ""); limit != withoutClientID {
			t.Errorf("%s: limit %v without a client id", entity, limit)
		}
		if _, limit := l.Find(Fetch, "x", "y"); (limit == want) == strings.Contains(entity, "=") {
			t.Errorf("%s: limit %v for other names", entity, limit)
		}
		if _, limit := l.Find(Produce, "u", "c"); limit != 0 {
			t.Errorf("%s: limit %v for another kind", entity, limit)
		}
	}
	f("client-id", "", "c", 0)
	f("client-id=c", "", "c", 0)
	f("user", "u", "", 3)
	f("user client-id", "u", "c", 3)
	f("user client-id=c", "u", "c", 3)
	f("user=u", "u", "", 6)
	f("user=u client-id", "u", "c", 6)
	f("user=u client-id=c", "u", "c", 6)
}

func TestOtherQuotas(t *testing.T) {
	quotas := slices.Values([]*metadata.ClientQuota{
		quotaOf("ip", "connection_creation_rate", 1), quotaOf("ip=::1", "connection_creation_rate", 2),
		quotaOf("user", "request_percentage", math.NaN()), quotaOf("user=u", "unknown", 1),
	})
	if l := NewLimits(quotas); l != nil {
		t.Errorf("limits %v", l)
	}
	if got := ConnectionRates(quotas); !maps.Equal(got, map[string]int{"": 1, "::1": 2}) {
		t.Errorf("connection rates %v", got)
	}
}
