// Package web implements a node's HTTP server for health checks, metrics and the console.
//
//	request ─▶ /livez /readyz      public; only clients with the bearer token see the reasons
//	           /metrics /findings  clients with the bearer token
//
// Invariants:
//
//	W1  No handler in this package changes the ledger or blocks on it.
//	W2  Without the token, a client learns only whether the node is live and ready. That includes
//	    local clients, because users of different tenants may share the machine.
package web
