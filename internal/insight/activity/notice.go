package activity

import "time"

// Notice is a line for the log about a client's version. A client gets one for being served and one
// for being refused, for as long as it stays in the table.
type Notice struct {
	Key
	Listener string
	Refused  bool
	Text     string // what it uses, or why it is refused
}

const (
	noticeBytes      = 96
	noticesPerMinute = 60 // a guess
)

// logBudget counts the notices of one minute.
type logBudget struct{ minute, used int64 }

func (b *logBudget) take(now time.Duration) bool {
	if minute := int64(now / time.Minute); minute > b.minute {
		*b = logBudget{minute: minute}
	}
	b.used++
	return b.used <= noticesPerMinute
}

// AddNotice returns the notice if it is to be logged now. It returns nil for a repetition, and for
// one that must wait for TakeNotices.
func (t *Table) AddNotice(now time.Duration, s *Sender, refused bool, text string) (due *Notice) {
	t.change(now, s, func(e *entry) {
		e.latest.request = max(e.latest.request, now)
		seen := &e.noticed
		if refused {
			seen = &e.noticeRefused
		}
		if *seen || e.unlogged != nil {
			return
		}
		*seen = true
		n := (&Notice{e.Key, s.Listener, refused, text})
		if t.log.take(now) {
			due = n
		} else {
			e.unlogged = n
		}
	})
	return due
}

// TakeNotices returns as many waiting notices as the log may have now.
func (t *Table) TakeNotices(now time.Duration) (due []*Notice) {
	for _, e := range t.entries {
		if e.unlogged != nil && t.log.take(now) {
			t.size -= e.size()
			due, e.unlogged = append(due, e.unlogged), nil
			t.size += e.size()
		}
	}
	return due
}
