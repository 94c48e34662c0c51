// Package backups has the commands of highwater backup. They read options, and print. The work is
// done by the packages below backup. Start with command.go.
package backups
