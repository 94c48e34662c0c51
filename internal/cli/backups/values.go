package backups

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

var (
	// amount matches a number and its unit at the beginning of a text.
	amount = regexp.MustCompile(`^(\d+(?:\.\d+)?)\s*([A-Za-z]*)\s*`)

	timeUnits = map[string]time.Duration{
		"ms": time.Millisecond, "s": time.Second, "sec": time.Second, "second": time.Second,
		"m": time.Minute, "min": time.Minute, "minute": time.Minute, "h": time.Hour, "hour": time.Hour,
		"d": day, "day": day, "w": 7 * day, "week": 7 * day, "y": year, "year": year,
	}
	sizeUnits = map[string]float64{"": 1, "k": 1e3, "m": 1e6, "g": 1e9, "ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30}
)

// parseDuration reads texts such as 90s, 1h30m, 7d and 2 weeks.
func parseDuration(text string) (time.Duration, error) {
	bad := errors.New("write a number with a unit, such as 30s, 15min, 12h, 7d or 4w")
	var sum float64
	for rest := strings.ToLower(text); ; {
		m := amount.FindStringSubmatch(rest)
		if m == nil {
			return 0, bad
		}
		unit, known := timeUnits[m[2]]
		if !known {
			unit, known = timeUnits[strings.TrimSuffix(m[2], "s")]
		}
		n, err := strconv.ParseFloat(m[1], 64)
		if err != nil || !known {
			return 0, bad
		}
		sum += n * float64(unit)
		if sum > float64(200*year) {
			return 0, errors.New("the maximum is 200 years")
		}
		rest = rest[len(m[0]):]
		if rest == "" {
			return time.Duration(sum), nil
		}
	}
}

// parseKeep refuses 6m and 1y6m. Other backup tools mean months by that, and minutes in their place
// would remove points that the operator wants to keep.
func parseKeep(text string) (time.Duration, error) {
	if regexp.MustCompile(`(?i)^[^h]*\d\s*m(\d|\s|$)`).MatchString(text) {
		return 0, errors.New("m could mean minutes or months; write min for minutes, or give days, such as 180d")
	}
	return parseDuration(text)
}

// parseRate reads bytes per second. It refuses a small b, which may stand for bits.
func parseRate(text string) (int64, error) {
	text = strings.TrimSuffix(text, "/s")
	if m := amount.FindStringSubmatch(text); m != nil && m[0] == text {
		n, err := strconv.ParseFloat(m[1], 64)
		n *= sizeUnits[strings.ToLower(strings.TrimSuffix(m[2], "B"))]
		if err == nil && n >= 1 && n < 1e15 {
			return int64(n), nil
		}
	}
	return 0, errors.New("write a positive number of bytes per second, such as 50000000, 50MB or 48MiB")
}

const timeExamples = `2027-01-05T14:30:00Z, "2027-01-05 15:30 +01:00", "2h ago", or a Unix time in seconds or milliseconds`

var (
	unixTime = regexp.MustCompile(`^@?(\d{10}|\d{13})$`)
	// calendarTime matches a date, the hour and minute, the seconds, and a zone.
	calendarTime = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^(\d{4}[-/]\d\d[-/]\d\d)(?:T|\s+)(\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)?\s*(Z|UTC|GMT|[+-]\d\d(?::?\d\d)?)?$`)
	})
)

// parseTime reads a time. Without a zone, it takes it only if the zone of now is UTC: logs show
// local time, but list shows UTC, and a wrong guess would restore the wrong hour.
func parseTime(text string, now time.Time) (time.Time, error) {
	text = strings.ToUpper(strings.Trim(text, "[]")) // a broker's log has brackets
	switch {
	case text == "NOW":
		return now, nil
	case strings.HasSuffix(text, "AGO"), strings.HasPrefix(text, "-"), strings.HasPrefix(text, "NOW-"):
		d, err := parseDuration(strings.TrimSuffix(strings.TrimPrefix(strings.TrimPrefix(text, "NOW"), "-"), "AGO"))
		return now.Add(-d), err
	case unixTime.MatchString(text):
		millis := (strings.TrimPrefix(text, "@") + "000")[:13]
		n, err := strconv.ParseInt(millis, 10, 64)
		return time.UnixMilli(n), err
	}
	if m := calendarTime().FindStringSubmatch(text); m != nil {
		if m[3] == "" {
			m[3] = ":00"
		}
		return timeInZone(strings.ReplaceAll(m[1], "/", "-")+"T"+m[2]+m[3], m[4], now.Location())
	}
	if _, err := time.Parse(time.DateOnly, text); err == nil {
		return time.Time{}, fmt.Errorf("add a time of day, as in %sT00:00Z or %[1]sT23:59Z", text)
	}
	// These are what date and date -R print. Names of other zones are ambiguous.
	for _, layout := range []string{"Mon Jan _2 15:04:05 UTC 2006", time.RFC1123Z} {
		if t, err := time.Parse(layout, text); err == nil && !t.IsZero() {
			return t, nil
		}
	}
	return time.Time{}, errors.New("write a time such as " + timeExamples)
}

func timeInZone(clock, zone string, local *time.Location) (time.Time, error) {
	const layout = "2006-01-02T15:04:05"
	here, err := time.ParseInLocation(layout, clock, local)
	if err != nil || here.Year() < 1970 {
		return time.Time{}, errors.New("there is no such date or time of day")
	}
	if _, offset := here.Zone(); zone == "" && offset != 0 {
		return time.Time{}, fmt.Errorf("add a zone: %sZ for UTC, or %[1]s%s for this machine's time", clock, here.Format("-07:00"))
	}
	if !strings.ContainsAny(zone, "+-") {
		zone = "+00"
	}
	return time.Parse(layout+"-0700", clock+(strings.ReplaceAll(zone, ":", "") + "00")[:5])
}
