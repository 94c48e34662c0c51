//go:build integration

package unfriendly

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestRules shows that the ledger notices each kind of wrong log.
func TestRules(t *testing.T) {
	// The records 0 and 1 are acknowledged, 2 is aborted, 3 and 4 are a transaction with an unknown
	// outcome, and those up to the next one with the key of 0 are unknown. Each log is a list of
	// their numbers, and the last one gets the error.
	f := func(kind topicKind, want string, logs ...[]int) {
		t.Helper()
		l := newLedger()
		l.addTopic("t", kind)
		transaction := new(unknown)
		outcomes := []*outcome{new(acknowledged), new(acknowledged), new(aborted), transaction, transaction}
		for len(outcomes) <= keys {
			outcomes = append(outcomes, new(unknown))
		}
		var values [][]byte
		for _, o := range outcomes {
			values = append(values, l.newRecord("t", 0, 0, o).Value)
		}
		values = append(values, []byte("0 1 changed"))
		var err error
		for _, log := range logs {
			var records []*kgo.Record
			for offset, number := range log {
				records = append(records, &kgo.Record{Offset: int64(offset), Value: values[number]})
			}
			err = l.checkLog("t", records)
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v: got %v, want %q", logs, err, want)
		}
	}
	const right = "<nil>"
	var plain topicKind
	f(plain, right, []int{0, 1})
	f(plain, right, []int{0, 1, 3, 4}, []int{0, 1, 3, 4})
	f(plain, "nobody has sent", []int{0, keys + 1})
	f(plain, "was aborted", []int{0, 1, 2})
	f(plain, "is missing", []int{0})
	f(plain, "is missing", []int{1, keys})
	f(plain, "is repeated", []int{0, 1, 1})
	f(plain, "follows a later record", []int{1, 0})
	f(plain, "is missing", []int{0, 1, 3})
	f(plain, "is missing", []int{0, 1, 3, 4}, []int{0, 1})
	f(plain, "was aborted", []int{0, 1}, []int{0, 1, 3, 4})
	f(topicKind{mayRepeat: true}, right, []int{0, 0, 1})
	f(topicKind{mayRepeat: true}, "is now at 2", []int{0, 1}, []int{0, 0, 1})
	f(topicKind{compacted: true}, right, []int{1, keys})
	f(topicKind{compacted: true}, "is missing", []int{0, keys})
}
