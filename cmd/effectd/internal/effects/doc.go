// Package effects implements the commands that request, show, approve and resolve effects, such as
// submit, once, list, approve, attention, settle, match and payload shred.
package effects
