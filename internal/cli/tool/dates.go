package tool

import (
	"fmt"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/client"
)

// dateLetters contains the pattern letters of SimpleDateFormat.
const dateLetters = "GyYMLwWDdFEuaHkKhmsSzZX"

// CheckDateFormat returns the error with which SimpleDateFormat would refuse a pattern.
func CheckDateFormat(pattern string) error {
	quoted := false
	for _, c := range pattern {
		switch {
		case c == '\'':
			quoted = !quoted
		case !quoted && ((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')) && !strings.ContainsRune(dateLetters, c):
			return client.IllegalArgument(fmt.Sprintf("Illegal pattern character '%c'", c))
		}
	}
	if quoted {
		return client.IllegalArgument("Unterminated quote")
	}
	return nil
}

// FormatDate formats a time like SimpleDateFormat.
func FormatDate(pattern string, at time.Time) string {
	var b strings.Builder
	r := []rune(pattern)
	for i := 0; i < len(r); {
		c := r[i]
		if c == '\'' {
			j := i + 1
			for j < len(r) && r[j] != '\'' {
				j++
			}
			if j == i+1 {
				b.WriteByte('\'')
			}
			b.WriteString(string(r[i+1 : min(j, len(r))]))
			i = j + 1
			continue
		}
		n := 1
		for i+n < len(r) && r[i+n] == c {
			n++
		}
		i += n
		pad := func(v int) { fmt.Fprintf(&b, "%0*d", n, v) }
		_, week := at.ISOWeek()
		switch c {
		case 'G':
			b.WriteString("AD")
		case 'y', 'Y':
			if n == 2 {
				fmt.Fprintf(&b, "%02d", at.Year()%100)
			} else {
				pad(at.Year())
			}
		case 'M', 'L':
			switch {
			case n >= 4:
				b.WriteString(at.Month().String())
			case n == 3:
				b.WriteString(at.Format("Jan"))
			default:
				pad(int(at.Month()))
			}
		case 'd':
			pad(at.Day())
		case 'D':
			pad(at.YearDay())
		case 'w':
			pad(week)
		case 'W', 'F':
			pad((at.Day()-1)/7 + 1)
		case 'E':
			if n >= 4 {
				b.WriteString(at.Weekday().String())
			} else {
				b.WriteString(at.Format("Mon"))
			}
		case 'u':
			pad((int(at.Weekday())+6)%7 + 1)
		case 'a':
			b.WriteString(at.Format("PM"))
		case 'H':
			pad(at.Hour())
		case 'k':
			pad((at.Hour()+23)%24 + 1)
		case 'K':
			pad(at.Hour() % 12)
		case 'h':
			pad((at.Hour()+11)%12 + 1)
		case 'm':
			pad(at.Minute())
		case 's':
			pad(at.Second())
		case 'S':
			pad(at.Nanosecond() / 1e6)
		case 'z':
			b.WriteString(at.Format("MST"))
		case 'Z':
			b.WriteString(at.Format("-0700"))
		case 'X':
			b.WriteString(at.Format([]string{"Z07", "Z0700", "Z07:00"}[min(n, 3)-1]))
		default:
			b.WriteString(strings.Repeat(string(c), n))
		}
	}
	return b.String()
}
