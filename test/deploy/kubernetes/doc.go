// Package kubernetes tests the Helm chart in deploy/helm, and the full image in pods like
// Strimzi's.
//
// TestTemplates needs only helm. The other tests run with -cluster, beside a real Kubernetes that
// the script cluster starts in namespaces of its own: make kubernetes. Start reading at
// TestLifeOfARelease.
package kubernetes
