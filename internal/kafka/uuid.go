package kafka

import (
	"bytes"
	"encoding/base64"
	"fmt"
)

// UUID is Kafka's 128-bit ID for topics, directories and incarnations. Its text form is unpadded
// base64url with 22 characters.
type UUID [16]byte

// TopicID identifies one incarnation of a topic. A topic that is deleted and recreated gets a new
// ID.
type TopicID = UUID

// DirectoryID permanently identifies a log directory of a node. It is stored as directory.id in
// meta.properties (KIP-858).
type DirectoryID = UUID

// The reserved IDs. Kafka reserves the first hundred.
var (
	ZeroUUID       = UUID{}
	MetadataTopic  = UUID{15: 1} // the topic ID of __cluster_metadata
	DirMigrating   = UUID{}      // directory unknown because the replica comes from ZooKeeper
	DirUnassigned  = UUID{15: 1} // the replica's directory has not been reported yet
	DirLost        = UUID{15: 2} // the replica's directory is offline
	uuidEncoding   = base64.RawURLEncoding
	errUUIDMessage = "22 characters of base64url"
)

// ParseUUID parses the base64url form, padded or not.
func ParseUUID(s string) (UUID, error) {
	var u UUID
	if len(s) > 24 {
		return u, fmt.Errorf("input string with prefix `%s` is too long to be decoded as a base64 UUID", s[:24])
	}
	for len(s) > 0 && s[len(s)-1] == '=' {
		s = s[:len(s)-1]
	}
	b, err := uuidEncoding.DecodeString(s)
	if err != nil || len(b) != len(u) {
		return u, fmt.Errorf("parse uuid %q: want %s", s, errUUIDMessage)
	}
	copy(u[:], b)
	return u, nil
}

// String returns the base64url form, which has 22 characters.
func (u UUID) String() string { return uuidEncoding.EncodeToString(u[:]) }

// IsZero reports whether u is the zero ID, which means "none" on the wire.
func (u UUID) IsZero() bool { return u == ZeroUUID }

// IsReserved reports whether u is one of the hundred IDs that Kafka never assigns to a topic or
// directory.
func (u UUID) IsReserved() bool {
	for _, b := range u[:15] {
		if b != 0 {
			return false
		}
	}
	return u[15] < 100
}

// Compare compares two IDs by their bytes and returns -1, 0 or 1.
func (u UUID) Compare(v UUID) int { return bytes.Compare(u[:], v[:]) }

// RandomUUID creates a version 4 ID from 16 random bytes, like Kafka. The ID is never reserved, and
// its text form never starts with a dash, so that it can be a command-line argument. If ok is
// false, the caller must retry with other bytes.
func RandomUUID(random [16]byte) (u UUID, ok bool) {
	u = random
	u[6] = u[6]&0x0f | 0x40
	u[8] = u[8]&0x3f | 0x80
	return u, !u.IsReserved() && u.String()[0] != '-'
}
