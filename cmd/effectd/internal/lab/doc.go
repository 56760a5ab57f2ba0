// Package lab implements the commands that run on a temporary ledger: demo, bench and chaos.
package lab
