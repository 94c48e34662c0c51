package clusterview

import (
	"fmt"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/quota/admission"
)

// shortOfMemory describes a broker's waits for queued.max.request.bytes, and says what helps.
func shortOfMemory(subject string, m admission.MemoryShortage) (lines []string) {
	if m.Waiting > 0 {
		lines = append(lines, fmt.Sprintf("%s has requests that wait for memory (%d now, the oldest for %v). Other requests hold all %s. "+
			"Look for a slow disk or slow clients, or raise queued.max.request.bytes.",
			subject, m.Waiting, duration.Millis(m.OldestMs), SizeText(m.LimitBytes)))
	}
	if m.Closed > 0 {
		lines = append(lines, fmt.Sprintf("%s has closed stalled connections (%d lately), because other requests needed their memory. "+
			"Its server log names the clients. Check them and their network.", subject, m.Closed))
	}
	return lines
}
