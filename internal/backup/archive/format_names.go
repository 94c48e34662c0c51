package archive

import (
	"fmt"
	"regexp"
	"strconv"
	"time"
)

// kind is the first part of an object's name. The cluster's ID is the second.
type kind string

const (
	points   kind = "points"   // a summary, which makes the state of the same name a point
	progress kind = "progress" // the same for a state that only a run can go on from
	states   kind = "states"
	indexes  kind = "indexes"
	lists    kind = "lists" // the names of the packs in an index of format 2
	marks    kind = "kept"  // says that a point stays below the horizon
	packs    kind = "packs"
	horizons kind = "expired"
	origins  kind = "full"

	thinnings kind = "thinning"
)

// Release 0.5.0 takes fenceID for the newest point, and stops at its version. A run of that release
// which has already begun takes fenceOrigin for a full copy, and then reads the state of fenceID.
const (
	fenceID     = "99991231T235959.999Z-0-02"
	fenceOrigin = "999999999999999"
)

// serial orders the states. It is a state's time in milliseconds, unless a clock was set back. It
// is always above the serial of the state that its run went on from, which is called its base.
type serial int64

func (s serial) String() string { return fmt.Sprintf("%015d", int64(s)) }

// Listed names a point.
type Listed struct {
	ID     string
	Time   time.Time
	serial serial
}

const timeInID = "20060102T150405.000Z"

var (
	idPattern = regexp.MustCompile(`^(\d{8}T\d{6}\.\d{3}Z)-(\d{1,15})-[0-9a-f]+$`)
	// serialPattern matches the name of a horizon, an index or a pack.
	serialPattern = regexp.MustCompile(`^(\d{15})(/[0-9a-f]+-\d+)?$`)
)

func newID(at time.Time, s serial, run string) string {
	return fmt.Sprintf("%s-%d-%s", at.UTC().Format(timeInID), int64(s)-at.UnixMilli(), run)
}

func parseID(id string) (Listed, bool) {
	m := idPattern.FindStringSubmatch(id)
	if m == nil {
		return Listed{}, false
	}
	at, err := time.Parse(timeInID, m[1])
	ahead, _ := strconv.ParseInt(m[2], 10, 64) // the pattern has checked it
	return Listed{id, at, serial(at.UnixMilli() + ahead)}, err == nil
}

// newName returns the name of an index or a pack. An index sorts after all that it links to.
func newName(base serial, run string, number int64) string {
	return fmt.Sprintf("%v/%s-%010d", base, run, number)
}

// serialIn returns the serial in any object's name. ok is false for a name that isn't ours.
func serialIn(name string) (_ serial, ok bool) {
	if m := serialPattern.FindStringSubmatch(name); m != nil {
		n, _ := strconv.ParseInt(m[1], 10, 64) // the pattern has checked it
		return serial(n), true
	}
	l, ok := parseID(name)
	return l.serial, ok
}
