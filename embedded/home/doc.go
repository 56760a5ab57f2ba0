// Package home manages a ledger's data directory (SPEC 20): its layout, lock, configuration, keys
// and user list.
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
//	    invitations/     pending passkey invitations
//	    nats/ projection/ tree/ anchor/ spool/
//
// The policy, operations and users are only proposals. They have no effect until serve loads them
// into the log.
//
// Invariants:
//
//	H1  A directory becomes a ledger when ledger.json is durable. Until then it has served no
//	    request, and init may be run again.
//	H2  Init deletes only data that an unfinished init created. It resumes with that init's
//	    identity, keys and files.
//	H3  Only one process at a time uses a directory.
//	H4  Files are replaced atomically and are durable when the call returns.
//	H5  Secrets are readable only by the owner and never appear in messages.
//	H6  A removed user's key is never assigned to a user again.
//	H7  A temporary copy is removed by its process, or by the next process that needs one.
//	    Directories that are in use, or that effectd did not create, are never removed.
//	H8  A directory that was copied, moved or restored writes nothing until its owner confirms it.
package home
