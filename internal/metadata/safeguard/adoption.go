package safeguard

import "github.com/highwater/highwater/internal/kafka"

// Adoption asks the controller to create a tiered topic for the uploads of a lost cluster. It may
// be repeated. Its JSON form is part of the protocol.
type Adoption struct {
	Name              string            `json:"name"`
	ID                kafka.TopicID     `json:"id"`
	Partitions        int32             `json:"partitions"`
	ReplicationFactor int16             `json:"replicationFactor"` // or -1 for the default
	LeaderEpoch       kafka.LeaderEpoch `json:"leaderEpoch"`       // above those of all uploads
	ValidateOnly      bool              `json:"validateOnly,omitempty"`
}
