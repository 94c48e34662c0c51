package maintain

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// These times are guesses.
const (
	recently = 30 * time.Second // the estimate follows the rate in this time
	// stillAfter is longer than a throttle's usual pauses, which last up to 11 quota windows.
	stillAfter = 12 * time.Second
)

// workLeft is what remains of a plan at one moment.
type workLeft struct {
	at           time.Duration // since the start
	bytes, moves int64
}

// forecast remembers the recent progress of a plan.
type forecast struct {
	samples  []workLeft // the first is the last one that is older than recently
	advanced time.Duration
}

// add takes a sample. It returns the estimate, or "", and whether the moves stand still.
func (f *forecast) add(now workLeft) (estimate string, still bool) {
	if n := len(f.samples); n == 0 || now.bytes < f.samples[n-1].bytes || now.moves < f.samples[n-1].moves {
		f.advanced = now.at
	}
	f.samples = append(f.samples, now)
	for len(f.samples) > 1 && now.at-f.samples[1].at >= recently {
		f.samples = f.samples[1:]
	}
	switch then := f.samples[0]; {
	case now.at-f.advanced >= stillAfter:
		return "", true
	case now.bytes == 0:
		return clusterview.TimeLeft(now.at-then.at, then.moves-now.moves, now.moves), false
	default:
		return clusterview.TimeLeft(now.at-then.at, then.bytes-now.bytes, now.bytes), false
	}
}

// whyStill returns what doctor says about the brokers that should be copying.
func (m *mover) whyStill(v *clusterView, running []safety.Move) string {
	var targets []kafka.BrokerID
	for _, move := range running {
		p, _ := v.Partition(move.Partition)
		targets = append(targets, clusterview.CopyTargets(p, move)...)
	}
	text := "; the copies make no progress."
	x, err := clusterview.Reader{Links: m.Links}.Diagnose(time.Second, false)
	if err != nil {
		return text
	}
	for _, f := range x.Findings(m.someOf) {
		if slices.Contains(targets, f.Broker) {
			text += fmt.Sprintf("\n    Broker %d: %s", f.Broker, strings.Join(f.Lines, " "))
		}
	}
	return text
}
