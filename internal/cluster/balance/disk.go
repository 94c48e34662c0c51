package balance

import (
	"cmp"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka/extension"
)

// The limits for a disk, in percent.
const (
	// Ceiling is how far plans fill a disk.
	Ceiling = 80
	// Brim is how far they may go for replicas that must find a place.
	Brim = 95
)

// Disk is the space for replicas, in bytes.
type Disk struct {
	Capacity int64 // 0 if unknown; there is no limit then
	Used     int64
	Leaving  int64 // the part of Used that will be deleted soon
	Reserve  int64 // with less free space, the broker refuses records
	// Unsure is free space on some volumes that a broker may pass over for a fuller one.
	Unsure int64
	// Largest is the size of a replica that fits on each volume which the broker may choose for it.
	// It is 0 if there is only one volume.
	Largest int64
	// Roomiest replaces Largest for a tool that chooses the volume itself.
	Roomiest int64
}

// Room returns how many bytes fit right now, below the brim and outside of the reserve.
func (d Disk) Room() int64 {
	if d.Capacity == 0 {
		return math.MaxInt64 / 2
	}
	return min(d.part(Brim), d.Capacity-d.Reserve) - d.Used - d.Unsure
}

// Takes reports whether a replica is not too large for a single volume.
func (d Disk) Takes(size int64) bool { return d.Largest == 0 || size <= d.Largest }

// RoomBelowCeiling returns how many bytes fit in the long run.
func (d Disk) RoomBelowCeiling() int64 { return d.roomBelow(Ceiling) - d.Unsure }

// roomBelow returns how many bytes fit in the long run until some percent are used or reserved.
func (d Disk) roomBelow(percent int) int64 {
	if d.Capacity == 0 {
		return math.MaxInt64 / 2
	}
	return d.part(percent) - d.Reserve - d.Used + d.Leaving
}

// Percent returns the used share after some bytes have been added. The capacity must be known.
func (d Disk) Percent(added int64) int {
	return int(math.Round(100 * float64(d.Used-d.Leaving+added) / float64(d.Capacity)))
}

func (d Disk) part(percent int) int64 { return int64(float64(d.Capacity) / 100 * float64(percent)) }

// DirFacts is what a broker adds about a log directory, in extension.Disks.
type DirFacts struct {
	Device uint64 `json:"device"` // the same for the directories of one file system; 0 if unknown
	// Withheld is free space that only root may use. Like df, plans leave it out of the capacity.
	Withheld int64 `json:"withheld"`
	Reserve  int64 `json:"reserve"`
	Leaving  int64 `json:"leaving"`
}

// Volume is a file system of a broker, with those of its log directories that take new replicas.
type Volume struct {
	Disk
	Dirs []string
}

// Volumes reads a response to a request with extension.Disks. Kafka's brokers don't tell which
// directories share a file system.
func Volumes(resp *kmsg.DescribeLogDirsResponse) (all []Volume) {
	var facts map[string]DirFacts
	extension.Disks.GetJSON(&resp.UnknownTags, &facts)
	byDevice := map[uint64]int{}
	for _, d := range resp.Dirs {
		if d.ErrorCode != 0 || d.IsCordoned {
			continue
		}
		f := facts[d.Dir]
		if i, seen := byDevice[f.Device]; seen && f.Device != 0 {
			all[i].Dirs, all[i].Leaving = append(all[i].Dirs, d.Dir), all[i].Leaving+f.Leaving
			continue
		}
		v := Volume{Dirs: []string{d.Dir}}
		if d.TotalBytes > 0 && d.UsableBytes >= 0 {
			capacity := max(d.TotalBytes-f.Withheld, d.UsableBytes, 1)
			v.Disk = Disk{Capacity: capacity, Used: capacity - d.UsableBytes, Leaving: f.Leaving, Reserve: f.Reserve}
		}
		if extension.FullDir.Get(&d.UnknownTags) != nil { // also for a quota, which leaves bytes free
			v.Reserve = max(v.Reserve, v.Capacity-v.Used)
		}
		byDevice[f.Device], all = len(all), append(all, v)
	}
	return all
}

// DiskOf returns the space of a broker. Kafka puts a new replica into the directory with the fewest
// replicas, however full that is. So its volumes take only as much as if all were the fullest.
func DiskOf(resp *kmsg.DescribeLogDirsResponse) (sum Disk) {
	var fullest float64
	volumes := Volumes(resp)
	for _, v := range volumes {
		if v.Capacity == 0 {
			return Disk{}
		}
		fullest = max(fullest, float64(v.Used)/float64(v.Capacity))
		sum = Disk{Capacity: sum.Capacity + v.Capacity, Used: sum.Used + v.Used, Leaving: sum.Leaving + v.Leaving, Reserve: sum.Reserve + v.Reserve}
	}
	choices := volumes
	if extension.Disks.IsSet(&resp.UnknownTags) {
		choices = preferred(volumes)
	} else {
		sum.Unsure = max(int64(fullest*float64(sum.Capacity))-sum.Used, 0)
	}
	if len(volumes) > 1 {
		byRoom := func(a, b Volume) int { return cmp.Compare(a.Room(), b.Room()) }
		sum.Largest, sum.Roomiest = max(slices.MinFunc(choices, byRoom).Room(), 1), max(slices.MaxFunc(volumes, byRoom).Room(), 1)
	}
	return sum
}

// preferred returns the volumes among which one of our brokers chooses. It passes over those that
// are full, and then over those above the ceiling, as long as others remain.
func preferred(volumes []Volume) []Volume {
	hasRoom := func(v Volume) bool { return v.Room() > 0 }
	belowCeiling := func(v Volume) bool { return v.Used <= v.part(Ceiling) }
	for _, suits := range []func(Volume) bool{hasRoom, belowCeiling} {
		if some := filter(volumes, suits); some != nil {
			volumes = some
		}
	}
	return volumes
}
