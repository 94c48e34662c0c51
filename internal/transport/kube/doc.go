// Package kube is a small client of the Kubernetes API, for a process in a pod. It logs in with the
// pod's service account.
//
// Start reading at Client.Call. Only net/http starts goroutines, and Close ends them.
package kube
