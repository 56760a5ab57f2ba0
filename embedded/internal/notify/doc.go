// Package notify tells people what waits for them, by a webhook, ntfy or Slack.
//
//	EFFECT_FEED ──durable consumer──▶ does it still wait? ─▶ POST ─▶ acknowledge
//	state, every few seconds ───────▶ was it told lately? ─▶ POST ─▶ remember in a file
//
// Invariants:
//
//	N1  What somebody is to be told is told at least once, also over a restart: a message is
//	    acknowledged, and a condition remembered, only once the receiver has taken it.
//	N2  A condition that lasts is told again after a day, not before.
//	N3  No message has a payload, a resource or a secret, or anything that approves by itself.
//	N4  After a failed post, no message is posted until the backoff or Retry-After has passed.
//	N5  A burst of effects leads to a few separate messages, and then to summaries.
package notify
