// Package lesson runs the commands of docs/start/lesson.md on a real cluster, and compares their
// output with the page.
package lesson
