// Package recoverytest tests that a ledger's data survives crashes, damage and operators' mistakes:
// creation, the anchor and the other marks, backups, archives, restores and older formats.
package recoverytest
