package console

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/duration"
)

// Brokers send finished sentences about a pair. The tools print them, and scripts may depend on
// those words. So the console makes them easier to read only on its own pages.
var (
	noKnownLoss  = regexp.MustCompile(`would lose at least 0 records, and (may lose)`)
	milliseconds = regexp.MustCompile(`(in the last|and) (\d+) ms\b`)
	failedDial   = regexp.MustCompile(`([^\s(]+): connect to `)
	dialStep     = regexp.MustCompile(`(connect to|dial tcp|read tcp|write tcp) \S+: (connect: )?`)
)

// reword leaves a sentence that it doesn't know as it is.
func reword(sentence string) string {
	sentence = noKnownLoss.ReplaceAllString(sentence, "$1")
	sentence = milliseconds.ReplaceAllStringFunc(sentence, func(phrase string) string {
		parts := milliseconds.FindStringSubmatch(phrase)
		n, _ := strconv.ParseInt(parts[2], 10, 64) // too many digits give the largest number
		return parts[1] + " " + roundedUp(duration.Millis(n))
	})
	dial := failedDial.FindStringSubmatch(sentence)
	if dial == nil {
		return sentence
	}
	return dialStep.ReplaceAllStringFunc(sentence, func(step string) string {
		if strings.Contains(step, dial[1]) {
			return ""
		}
		return step // it has the address to which a name was resolved
	})
}

func rewordAll(sentences []string) []string {
	all := []string{}
	for _, s := range sentences {
		all = append(all, reword(s))
	}
	return all
}

// roundedUp never makes a loss look smaller.
func roundedUp(d time.Duration) string {
	in := func(unit time.Duration, name string) string { return fmt.Sprintf("%d %s", (d-1)/unit+1, name) }
	switch {
	case d < time.Second:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	case d < 90*time.Second:
		return in(time.Second, "s")
	case d < 90*time.Minute:
		return in(time.Minute, "min")
	}
	return in(time.Hour, "h")
}
