// Package clustertest tests nodes that share a log on external NATS servers: leadership, remote
// dispatchers, partitions, paused processes and rolling restarts.
package clustertest
