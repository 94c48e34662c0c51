// Package setup implements highwater init, which writes a folder for each host of a new cluster,
// and installs such a folder on its host.
//
// Both commands check everything before their first change, replace each file atomically, and
// finish an interrupted run when they are repeated. They delete no data, and print no secret.
//
// The decisions are in three files without I/O: cluster.go has the hosts and their ids, texts.go
// the contents of the files, and decide.go the guards of an installation. Start reading there.
// write.go and install.go carry the decisions out.
package setup
