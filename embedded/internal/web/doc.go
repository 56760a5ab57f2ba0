// Package web implements a node's HTTP server for health checks, metrics and the console.
//
//	request ─▶ check Host ─▶ /livez /readyz  public; only trusted clients see the reasons
//	                         /metrics        trusted clients: local, or with the bearer token
//
// Invariants:
//
//	W1  No handler in this package changes the ledger or blocks on it.
//	W2  Another site that is open in a local browser cannot read trusted data, because its
//	    requests have a different Host or come through a proxy.
package web
