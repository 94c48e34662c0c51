package clusterview

import (
	"errors"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

// pairStatus returns nil unless a broker says that its cluster is in a pair.
func (s Reader) pairStatus(v *View) *standby.Status {
	for _, b := range v.Brokers {
		if r := v.Reports[b.ID]; r != nil && r.Answered {
			a, err := standby.AnswerOf(s.AskOnce(r.Link, standby.Query{Kind: standby.AskStatus}.Request()))
			if err == nil && a.State.Role != pair.None {
				return a.Status
			}
			if err == nil || errors.Is(err, standby.ErrUnsupported) || errors.Is(err, describe.ErrDenied) {
				break
			}
		}
	}
	return nil
}
