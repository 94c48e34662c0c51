package maintain

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

func TestKnownLossNeedsEvidence(t *testing.T) {
	var abortedCommits int64
	f := func(fork pair.Fork, want string, lacking ...string) {
		t.Helper()
		var out strings.Builder
		m := newMaintenance(&tool.Env{Stdout: &out})
		if err := m.Parse(); err != nil {
			t.Fatal(err)
		}
		status := &standby.Status{Receipt: []standby.ReceiptLine{{Name: "orders-0", Fork: fork}}, MissingTopics: lacking, AbortedCommits: abortedCommits}
		(&standbyTool{maintenance: m}).printReceipt(&standby.Answer{Status: status})
		if !strings.Contains(out.String(), want) {
			t.Errorf("the receipt lacks %q:\n%s", want, &out)
		}
	}
	f(pair.Fork{EndOffset: 5, SourceHighWatermark: 5}, "Known loss: 0 records.")
	f(pair.Fork{EndOffset: 5, SourceHighWatermark: 5, Damaged: true}, "Known loss: the damaged or missing records of orders-0")
	f(pair.Fork{EndOffset: 5, SourceHighWatermark: -1}, "Known loss: an unknown number of records in orders-0.")
	f(pair.Fork{EndOffset: 5, SourceHighWatermark: 5, Incomplete: true}, "Known loss: an unknown number of records in orders-0.")
	f(pair.Fork{EndOffset: 5, SourceHighWatermark: 7, Incomplete: true}, "The copy of orders-0 was not complete.")
	f(pair.Fork{EndOffset: 5, SourceHighWatermark: 7}, "Known loss: 2 records, and an unknown number of records in tiered.", "tiered")
	abortedCommits = 30
	f(pair.Fork{EndOffset: 5, SourceHighWatermark: 5}, "Known loss: the records of 30 committed transactions that the cut has aborted.")
}
