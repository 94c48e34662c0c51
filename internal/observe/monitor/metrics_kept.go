package monitor

import (
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/partition/replica"
)

// writeKept writes the metrics of deleted and protected topics.
func writeKept(w *observe.Writer, replicas *replica.Set) {
	image := replicas.Image()
	var topics, protected, bytes, givenUp int64
	for t := range undelete.All(image) {
		topics += oneIf(!t.Restoring)
	}
	if p, _ := undelete.NewProtection(safeguard.Of(image).ProtectedTopics); p != nil {
		for t := range image.Topics() {
			protected += oneIf(p.Match(t.Name) != "")
		}
	}
	for _, d := range replicas.Dirs() {
		givenUp += d.Kept().GivenUp.Load()
		for _, id := range d.Kept().Topics() {
			for _, l := range d.Kept().Of(id) {
				bytes += l.Bytes
			}
		}
	}
	w.Gauge("highwater_protected_topics", "Topics of the cluster that match highwater.protected.topics.").Int(protected)
	w.Gauge("highwater_kept_topics", "Deleted topics that the cluster keeps for highwater undelete.").Int(topics)
	w.Gauge("highwater_kept_bytes", "The size of this broker's logs of deleted topics.").Int(bytes)
	w.Counter("highwater_kept_logs_given_up_total", "Logs of deleted topics that were erased early for lack of space.").Int(givenUp)
}
