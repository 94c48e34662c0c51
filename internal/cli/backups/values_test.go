package backups

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// checker returns a function that wants one value for all texts, or after "!" a part of an error.
func checker[T any](t *testing.T, parse func(string) (T, error)) func(want string, texts ...string) {
	return func(want string, texts ...string) {
		t.Helper()
		part, fails := strings.CutPrefix(want, "!")
		for _, text := range texts {
			got, err := parse(text)
			if fails != (err != nil) || (fails && !strings.Contains(err.Error(), part)) || (!fails && fmt.Sprint(got) != want) {
				t.Errorf("%q gives %v, %v; want %s", text, got, err, want)
			}
		}
	}
}

func TestTimes(t *testing.T) {
	now := time.Date(2027, 1, 5, 16, 30, 0, 0, time.UTC)
	f := checker(t, func(text string) (string, error) {
		at, err := parseTime(text, now)
		return formatTime(at), err
	})
	f("2027-01-05T14:30:00.000Z", "2027-01-05T14:30:00Z", "2027-01-05t14:30z", "2027-01-05 14:30", "2027/01/05 14:30:00 UTC",
		"2027-01-05 15:30 +01:00", "2027-01-05T20:00+0530", "2027-01-05 9:30:00-05", "1799159400", "@1799159400",
		"2h ago", "2 hours ago", "-120m", "now-2h", "Tue Jan  5 14:30:00 UTC 2027", "Tue, 05 Jan 2027 15:30:00 +0100")
	f("2027-01-05T14:30:00.123Z", "2027-01-05T14:30:00.123Z", "[2027-01-05 14:30:00,123]", "1799159400123")
	f("!time of day", "2027-01-05", "2027-02-30 10:00", "0001-01-01T00:00Z")
	f("!such as", "01/05/2027 14:30", "14:30", "yesterday", "20270105", "0", "2027-01-05 14:30 CST", "2027-01-05 2:30 PM", "ago")
	now = now.In(time.FixedZone("", 3600))
	f("!2027-01-05T14:30:00+01:00 for this machine", "2027-01-05 14:30")
	f("2027-01-05T14:30:00.000Z", "2027-01-05 14:30 UTC")
}

func TestKeep(t *testing.T) {
	f := checker(t, parseKeep)
	f("168h0m0s", "7d", "7D", "7 days", "1w", "168h", "6d 24h", "168h0m0s")
	f("1h30m0s", "90min", "1.5h", "1h30m", "5400000ms")
	f("!months", "6m", "6M", "1y6m", "1m2d")
	f("!with a unit", "7", "-7d", "d", "1,5d", "1 month", "7d,")
	f("!maximum", "999999999999d")
}

func TestRates(t *testing.T) {
	f := checker(t, parseRate)
	f("50000000", "50000000", "50MB", "50 MB/s", "50M", "0.05GB", "50000kB")
	f("1048576", "1MiB", "1Mi")
	f("!bytes per second", "0", "-1", "50Mb", "50Mbit", "1,000")
}

func TestPatterns(t *testing.T) {
	f := checker(t, func(text string) ([]string, error) {
		list, err := parsePatterns(text)
		return slices.DeleteFunc([]string{"a", "a.b", "a-b", "aa"}, func(name string) bool { return !list.match(name) }), err
	})
	f("[a.b]", "a.b", `a\..*`)
	f("[a aa]", "a, aa,", "a|aa", "a{1,2}", `a\w*`, `"a","aa"`)
	f("!write .*", "a-*", "*", "*-b")
	f("!names no topic", ",")
	f("!missing closing", "a(")
}
