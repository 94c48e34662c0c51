package maintain

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cluster/standby"
	"github.com/highwater/highwater/internal/metadata/pair"
)

func TestReceiptNamesDamage(t *testing.T) {
	var out strings.Builder
	m := newMaintenance(&tool.Env{Stdout: &out})
	if err := m.Parse(); err != nil {
		t.Fatal(err)
	}
	line := standby.Line{Name: "orders-0", Fork: pair.Fork{End: 5, SourceEnd: 5, Damaged: true}}
	(&standbyTool{maintenance: m}).printReceipt(&standby.Answer{Status: &standby.Status{Receipt: []standby.Line{line}}})
	if !strings.Contains(out.String(), "Known loss: the damaged or missing records of orders-0") {
		t.Error(out.String())
	}
}
