package serve

import (
	"fmt"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/quota/budget"
)

// thisMachine is a variable so that tests get the same output everywhere.
var thisMachine = node.ThisMachine

// LimitUnpacking fits a tool's readers of compressed records to the memory. A node sets its own
// limits when it starts.
func LimitUnpacking() { codec.SetLimits(codec.Limits(budget.UnpackingOfTool(thisMachine()))) }

// budgets has the limits that a node would have on this machine.
type budgets struct {
	budget.Machine
	Limits []node.Budget `json:"limits"`
}

// checkBudgets only gives advice, because the file may be meant for a larger machine.
func checkBudgets(r *config.Report) *budgets {
	m := thisMachine()
	limits, shortfalls := node.ListBudgets(m, r.Broker())
	for _, s := range shortfalls {
		r.Add(config.Finding{Level: config.LevelAdvice, Key: s.Key, Text: s.String(), Fix: s.Fix})
	}
	for _, e := range budget.Excesses(m, r.Broker()) {
		r.Add(config.Finding{Level: config.LevelAdvice, Key: e.Key,
			Text: fmt.Sprintf("%s is %s, but this machine has only %s of memory. Under load, the node can be killed.", e.Key, mebibytes(e.Bytes), mebibytes(m.Memory)),
			Fix:  "Lower it, or give the node more memory."})
	}
	if m.Memory == budget.LeastMemory {
		r.Add(config.Finding{Level: config.LevelAdvice, Key: "GOMEMLIMIT",
			Text: "GOMEMLIMIT or the container allows at most " + mebibytes(m.Memory) + " of memory, which is too little for a node.",
			Fix:  "Raise that limit. GOMEMLIMIT counts bytes, unless it has a unit, as in 400MiB."})
	}
	return &budgets{m, limits}
}

// print does nothing if b is nil.
func (b *budgets) print(e *tool.Env) {
	if b == nil {
		return
	}
	memory := "an unknown amount"
	if b.Memory > 0 {
		memory = mebibytes(b.Memory)
	}
	e.Printf("\nBudgets on this machine, with %s and %s of memory\n", tool.Many(b.Cores, "core"), memory)
	for _, limit := range b.Limits {
		value := "no limit"
		if limit.Bytes > 0 {
			value = mebibytes(limit.Bytes)
		} else if limit.Count > 0 {
			value = fmt.Sprint(limit.Count, " at a time")
		}
		e.Printf("  %-46s%s\n", limit.Name, value)
	}
}

// mebibytes rounds up, so that a small limit doesn't look like none.
func mebibytes(n int64) string { return fmt.Sprint((n-1)>>20+1, " MiB") }
