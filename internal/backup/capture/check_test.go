package capture

import (
	"log/slog"
	"testing"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
)

// A log forks during a survey. Its new copy shares the old one, which has lost a pack.
func TestSurveyStopsCopyThatSharesALoss(t *testing.T) {
	old := backup.Log{Topic: "a", End: 10, Copy: 1}
	p := &partition{topic: "a", current: resumeCopy(old, archive.Cursor{})}
	v := &survey{logs: map[*archive.Chain]*backup.Log{p.current.chain: &old}}
	v.findings = &archive.Findings{Lost: map[*backup.Log]error{&old: archive.ErrDamaged}}
	if !p.rewindTo(backup.Log{Topic: "a", End: 5, Copy: 1}, archive.Cursor{}) {
		t.Fatal("the new copy shares nothing")
	}
	p.current, p.next = p.next, nil
	r := &runner{o: Options{Log: slog.New(slog.DiscardHandler)}, partitions: []*partition{p}}
	r.stopDamaged(v)
	if p.current.Stopped != stoppedByLoss {
		t.Error("the points go on with the new copy")
	}
}
