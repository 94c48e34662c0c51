package clusterview

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/duration"
)

// FirstFew joins the first few names, and counts the others.
func FirstFew(names []string) string {
	if len(names) > 4 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:3], ", "), len(names)-3)
	}
	return strings.Join(names, ", ")
}

// TimeLeft extrapolates from the work done so far. It returns "" if there is no basis for that.
func TimeLeft(elapsed time.Duration, done, left int64) string {
	seconds := elapsed.Seconds() * float64(left) / float64(done)
	if done <= 0 || left <= 0 || seconds > 1e8 {
		return ""
	}
	return fmt.Sprintf(", about %v left", duration.Of(int64(max(seconds+0.5, 1)), time.Second))
}

// SizeText returns a size such as "1.5 MB".
func SizeText(bytes int64) string {
	if bytes < 1000 {
		return fmt.Sprintf("%d B", bytes)
	}
	n, unit := float64(bytes)/1000, 0
	for ; n >= 999.95; unit++ {
		n /= 1000
	}
	return fmt.Sprintf("%.1f %cB", n, "kMGTPE"[unit])
}

// Many returns a number with its noun: "1 file", "2 files".
func Many(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return strconv.Itoa(n) + " " + what
}

// text returns a nullable string, or "".
func text(s *string) string { return *cmp.Or(s, new("")) }
