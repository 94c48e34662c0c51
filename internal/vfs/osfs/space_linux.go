package osfs

import "golang.org/x/sys/unix"

// blockSize returns the unit of the block counts. That is the fragment size, which can differ from
// Bsize on FUSE file systems. Some of them leave it 0.
func blockSize(st *unix.Statfs_t) int64 {
	if st.Frsize > 0 {
		return int64(st.Frsize) //nolint:unconvert // the type differs between systems
	}
	return int64(st.Bsize) //nolint:unconvert // as above
}
