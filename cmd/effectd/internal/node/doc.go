// Package node implements the commands that create, run, inspect and repair a node, such as init,
// serve, dev, ledger, doctor, archive and recover.
package node
