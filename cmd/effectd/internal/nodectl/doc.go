// Package nodectl makes the node that runs in a data directory apply a change, by signaling its
// process and reading the status that it publishes.
package nodectl
