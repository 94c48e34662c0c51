package balance

import (
	"cmp"
	"slices"
)

// A replica below one part in tiny of each volume can't overflow any, even with hundreds of others.
const tiny = 10_000

// NeedsChoice reports whether it matters to the space which volume gets a new replica. Tiny ones
// are better dealt out by the broker. They would all go to the emptiest volume, and grow there.
func NeedsChoice(volumes []Volume, size int64) bool {
	return len(volumes) > 1 && slices.ContainsFunc(volumes, func(v Volume) bool { return v.Capacity > 0 && size >= v.Capacity/tiny })
}

// ChooseVolume returns the volume that is the least full with a new replica, and counts it there.
// A broker can't choose that well: it doesn't know how large the replica will be.
func ChooseVolume(volumes []Volume, size int64) *Volume {
	fill := func(v *Volume) float64 { return float64(v.Used+v.Reserve+size) / float64(max(v.Capacity, 1)) }
	all := make([]*Volume, len(volumes))
	for i := range volumes {
		all[i] = &volumes[i]
	}
	best := slices.MinFunc(all, func(a, b *Volume) int { return cmp.Compare(fill(a), fill(b)) })
	best.Used += size
	return best
}
