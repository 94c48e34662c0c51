package storage

import "testing"

func TestDefaultReserve(t *testing.T) {
	d := &room{configured: -1}
	for total, want := range map[int64]int64{16 << 20: 4 << 20, 64 << 20: 8 << 20, 1 << 30: 32 << 20, 14 << 30: 448 << 20, 10 << 40: 1 << 30} {
		if got := d.reserveOf(total); got != want || total > 256<<20 && resumeAt(got) >= total/20 {
			t.Errorf("a disk of %d bytes: reserve %d, want %d; resumes at %d", total, got, want, resumeAt(got))
		}
	}
}
