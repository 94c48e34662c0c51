// Package pair has what the metadata says about a primary and its standby: this cluster's role, and
// where the last promotion forked the logs. Replicas and coordinators read it. Package standby
// decides its changes. Start with state.go.
//
// These terms are not Kafka's:
//
//   - The source is the cluster that a standby copies. The peer is the other cluster, in any role.
//   - A switch exchanges the roles without loss. A promotion makes the standby the primary without
//     the source's help, and may lose records.
//   - A catalog is the metadata that a standby copies: topics, configs, ACLs, quotas and users.
//   - A fork is the offset at which a promotion makes the two logs of a partition diverge. The
//     receipt lists all forks.
//   - A rewind truncates a standby's log to a fork, or empties it.
//   - The cut is the moment to which a promotion takes transactions and groups back, so that all
//     partitions agree.
//   - A kept topic was deleted, but its logs stay on disk for highwater undelete.
package pair
