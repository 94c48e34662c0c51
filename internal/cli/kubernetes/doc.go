// Package kubernetes implements highwater kubernetes, the logic of the Helm chart in deploy/helm.
// The chart only describes objects, so the image needs no shell.
//
//   - prepare runs before the node in each pod. It writes the configuration (release.go and
//     prepare.go), and formats an empty volume without ever beginning a second cluster (volume.go).
//   - check runs before an upgrade, and refuses one that would lose data (check.go).
//   - finish runs after an installation or an upgrade. It completes growth (grow.go), and restarts
//     outdated pods when that is safe (finish.go). Kubernetes doesn't replace them by itself.
//
// Each command can be interrupted and repeated. The package starts no goroutines. Start reading at
// kubernetes.go.
package kubernetes
