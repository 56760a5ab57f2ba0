// Package home manages a ledger's data directory (docs/reference/configuration.md): its layout,
// lock, configuration, keys and user list.
//
//	DIR/ledger.json      marks the directory as a ledger; init writes it last
//	    lock             held by the process that uses DIR
//	    effectd.yaml     limits and settings       ┐ in the configuration
//	    policy.cedar     the owner's policy        │ directory, which
//	    operations/      contracts                 │ defaults to DIR
//	    retired.yaml     retired contracts         │
//	    secrets/         secrets for contracts     ┘
//	    users.yaml       the user list
//	    basis.json       the log revisions that users.yaml and policy.cedar are based on
//	    keys/            nkey seeds
//	    local-keys/      the keys that were created while keys/ was read-only
//	    invitations/     pending passkey invitations and their expiry times
//	    sessions.json    the console's sessions, without their cookies
//	    console.token    lets effectd console sign in although single sign-on is required
//	    nats/ projection/ tree/ anchor/ spool/
//
// The policy, operations and users are only proposals. They have no effect until serve loads them
// into the log.
//
// Invariants:
//
//	H1  A directory becomes a ledger once ledger.json has been durably written. It does not serve
//	    any requests before that, so it is safe to run init again.
//	H2  Init deletes only data that was created by an earlier, interrupted init. It reuses the
//	    identity, keys and files from that attempt.
//	H3  Only one process at a time uses a directory.
//	H4  Files are replaced atomically and are durable when the call returns.
//	H5  Secrets are readable only by the owner and never appear in messages.
//	H6  A removed user's key is never assigned to a user again.
//	H7  A temporary copy is removed by the process that created it, or else by the next process
//	    that needs a temporary copy. Directories that are in use, or that effectd did not create,
//	    are never removed.
//	H8  If a directory has been copied, moved or restored, the ledger stays read-only until the
//	    owner confirms the directory's location.
package home
