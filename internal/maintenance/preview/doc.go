// Package preview says what a change of a topic's configs would delete. The console and highwater
// apply show that before they ask.
//
// It is pure: its callers read the offsets. Start with Warnings and Expire.
package preview
