package clusterview

import (
	"fmt"
	"strings"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/quota/admission"
)

// overloaded names a resource that a broker lacks, and says what helps.
func overloaded(subject string, o admission.Overload) string {
	if o.HangsMs > 0 {
		return fmt.Sprintf("%s has a log directory that hangs: %s. One of its %s has been under way for at least %v. Check the disk.",
			subject, o.Dir, strings.ReplaceAll(string(o.Resource), "_", " "), duration.Millis(o.HangsMs))
	}
	what, advice := "calls wait for the disk of "+o.Dir, "Check whether the disk has stalled, or raise the volume's limits."
	switch o.Resource {
	case admission.CPU:
		what, advice = "requests wait for the CPU", "Give it more CPUs, add brokers, or set quotas for the busiest clients."
	case admission.Handshakes:
		what, advice = "TLS handshakes wait for the CPU", "Find the clients that connect again and again, or set max.connection.creation.rate."
	case admission.DiskWrites:
		what = "writes wait for the disk of " + o.Dir
	case admission.DiskReads:
		what = "reads of old records wait for the disk of " + o.Dir
		advice = "The broker serves writes before these reads. If the readers are too slow, raise the volume's limits."
	}
	if o.Waiting > 0 {
		what += fmt.Sprintf(" (%d now, the oldest for %v)", o.Waiting, duration.Millis(o.OldestMs))
	}
	return fmt.Sprintf("%s is overloaded: %s. %s", subject, what, advice)
}
