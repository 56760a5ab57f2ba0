// Package owner implements the commands with which a ledger's owner manages its operations, policy,
// users, keys and payloads, and generates the accounts of an external NATS server.
package owner
