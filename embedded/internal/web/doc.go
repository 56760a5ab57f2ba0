// Package web implements a node's HTTP server for health checks, metrics and the console.
//
//	request ─▶ check Host ─▶ /livez /readyz  public; only trusted clients see the reasons
//	                         /metrics        trusted clients: local, or with the bearer token
//
// Invariants:
//
//	W1  No handler in this package changes the ledger or blocks on it.
//	W2  A page from another website cannot read the data that is reserved for trusted clients, even
//	    if it is open in a browser on this machine. Its requests either have a different Host
//	    header or come through a proxy, so they are not treated as local.
package web
