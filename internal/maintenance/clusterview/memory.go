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

// shortOfConversionMemory is shortOfMemory for the conversion of records for old consumers.
func shortOfConversionMemory(subject string, m admission.MemoryShortage) (lines []string) {
	const advice = "Upgrade the consumers that highwater clients --old lists, or raise queued.max.request.bytes."
	if m.Waiting > 0 {
		lines = append(lines, fmt.Sprintf("%s has old consumers that wait for memory (%d now, the oldest for %v). Converted records hold all %s. %s",
			subject, m.Waiting, duration.Millis(m.OldestMs), SizeText(m.LimitBytes), advice))
	}
	if m.Closed > 0 {
		lines = append(lines, fmt.Sprintf("%s has closed stalled old consumers (%d lately), because others needed their memory. %s", subject, m.Closed, advice))
	}
	return lines
}
