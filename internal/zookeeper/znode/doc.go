// Package znode describes ZooKeeper's nodes and the operations on them, as plain values. Pure code
// decides with these, and package zkclient carries them over the network.
//
// All paths are absolute within the cluster's chroot.
package znode
