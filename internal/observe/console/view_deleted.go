package console

import (
	"cmp"
	"errors"
	"net/url"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
)

type deletedPage struct {
	Topics []deletedRow `json:"topics"`
	Notes  []string     `json:"notes"`
}

type deletedRow struct {
	Name       string `json:"name"`
	Deleted    int64  `json:"deleted"`
	Until      int64  `json:"until"`
	Partitions int    `json:"partitions"`
	Incomplete int    `json:"incomplete"`
	Bytes      int64  `json:"bytes"`
}

// deletedView lists the kept topics. It is empty for a user who may not restore them.
func deletedView(url.Values) (view, error) {
	return func(k *connection) (any, time.Duration, error) {
		l, err := k.layout([]string{})
		if err != nil {
			return nil, 0, err
		}
		reports, notes := askAll(l, func(_ int32, link *kgo.Broker) ([]undelete.Report, error) {
			r, err := calls.KeptTopics.Ask(k.Over(link), undelete.Query{})
			if errors.Is(err, calls.ErrDenied) {
				return nil, nil
			}
			return []undelete.Report{r}, err
		})
		all, page, copies := undelete.Merge(reports), &deletedPage{Topics: []deletedRow{}, Notes: notes}, 0
		for _, f := range all.Topics {
			_, incomplete := f.Plan()
			page.Topics = append(page.Topics, deletedRow{f.Name, f.Deleted, all.Until(f.Topic), len(f.Partitions), incomplete, f.Bytes()})
			copies += len(f.Copies)
		}
		return page, pauseFor(copies), nil
	}, nil
}

// protect adds to each topic the pattern that protects it.
func (d *diagnosis) protect(rows []topicRow) []topicRow {
	patterns := d.Safeguards.Value(safeguard.ProtectedTopicsKey).List
	p, _ := undelete.NewProtection(patterns)
	for i := range rows {
		rows[i].Protected = p.Match(rows[i].Name)
		if name := rows[i].Name; kafka.IsInternalTopic(name) && !slices.Contains(patterns, undelete.Release(name)) {
			rows[i].Protected = cmp.Or(rows[i].Protected, name)
		}
	}
	return rows
}

// keepsDeleted returns for how many milliseconds a deleted topic is kept.
func (d *diagnosis) keepsDeleted() int64 {
	return max(d.Safeguards.Value(safeguard.KeepDeletedKey).Int, 0)
}
