package backup

import (
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
)

// Settings has all of a point but its logs.
type Settings struct {
	// Catalog has the topics that the point contains, with their configs, and the ACLs and quotas.
	// It has Users only if the store is encrypted.
	Catalog describe.Catalog `json:"Catalog"`
	// Access says what is known about the source's ACLs.
	Access Access `json:"Access"`
	// Secrets names the credentials and sensitive configs that must be set again after a restore.
	Secrets []string `json:"Secrets,omitempty"`
}

// Access says whether ACLs have closed the source's topics.
type Access string

// The kinds of Access.
const (
	AccessUnknown Access = "unknown" // the login may not read the ACLs
	AccessOpen    Access = "open"    // the source has no authorizer
	AccessByACLs  Access = "acls"
)

// GroupOffset is an offset that a group has committed.
type GroupOffset struct {
	Group       string            `json:"Group"`
	Topic       string            `json:"Topic"`
	Partition   int32             `json:"Partition"`
	Offset      kafka.Offset      `json:"Offset"`
	LeaderEpoch kafka.LeaderEpoch `json:"LeaderEpoch"`
	Metadata    string            `json:"Metadata,omitempty"`
}
