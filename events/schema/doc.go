// Package schema generates JSON Schemas (2020-12) for the ledger's events, requests and replies. It
// derives them from the Go types, so the two cannot drift apart (specification section 4).
//
//	events.Types() ─┐
//	requests        ├─▶ reflect ─▶ All(): "event.prepared", "request.effect.submit", "reply.effect", "entry", …
//	replies         ─┘                  └─▶ AsyncAPI(): the same schemas with their subjects
//
// Invariants:
//
//	S1  Every event, request and reply that effectd encodes is valid under its schema.
//	S2  The schemas of events, entries and requests reject unknown members, as effectd's
//	    decoders do. Replies may gain members.
package schema
