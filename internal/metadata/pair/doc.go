// Package pair has what the metadata says about a primary and its standby: this cluster's role, and
// where the last promotion forked the logs. Replicas and coordinators read it. Package standby
// decides its changes. Start with state.go.
package pair
