// Package dev implements the tools dev and lab, which run a cluster on this machine and inject
// faults into it. The console_ files serve the lab page of dev's console.
//
// Start reading at RunDev. Each tool stops the processes and goroutines that it starts.
package dev
