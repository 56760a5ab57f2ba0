// Package owner implements the commands with which a ledger's owner manages its operations, policy,
// users and keys, and generates the accounts of an external NATS server.
package owner
