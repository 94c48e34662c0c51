// Package hosts runs the production guide and the guide to rotating secrets as they are written.
//
// Each host has network, mount and process namespaces of its own, so the page's names, ports, paths
// and users are real. The hosts get the Debian package's files, and run its postinst. Only ssh,
// sudo, apt-get and systemd are stand-ins, in testdata. The test needs root and Linux.
package hosts
