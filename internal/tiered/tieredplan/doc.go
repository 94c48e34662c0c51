// Package tieredplan makes the plans of highwater tiered: which entries are written again, after
// which record a partition goes on, which topic is adopted, and which lost records are released.
// A plan has the lines that explain it, or that say why it is refused.
//
// A Planner gets the bucket's inventory, the cluster's topics and the catalogue's records. It asks
// its Facts for the rest, because it needs few of the manifests and batches. It changes nothing but
// its own copy of the catalogue. The tool and the simulator carry the plans out.
//
// The package is pure. Start reading at planner.go. Each command has its file.
package tieredplan
