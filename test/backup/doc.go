// Package backup tests highwater backup with real processes of Highwater and Kafka. Start with
// site_test.go. make backup runs the tests that -short leaves out.
package backup
