package tiered

// A cluster that was restored from a backup has the topic IDs, offsets and leader epochs of its
// original. If both use one bucket and prefix, a rebuild of the catalogue would list the original's
// segments, and retention would then delete them. So a restored cluster signs the IDs of its
// segments, and its tools pass over all others.

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/highwater/highwater/internal/kafka"
)

// SignID replaces the last four bytes of a random ID with a checksum of the cluster's ID.
func SignID(id kafka.UUID, cluster string) kafka.UUID {
	binary.BigEndian.PutUint32(id[12:], crc32.ChecksumIEEE([]byte(cluster)))
	return id
}

// SignedBy reports whether an ID is a result of SignID.
func SignedBy(id kafka.UUID, cluster string) bool { return id == SignID(id, cluster) }
