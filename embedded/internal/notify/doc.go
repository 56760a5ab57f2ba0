// Package notify sends notifications to people through a webhook, ntfy or Slack.
//
//	EFFECT_FEED ──durable consumer──▶ still needs attention? ─▶ POST ─▶ acknowledge
//	state, polled every few seconds ▶ not notified recently? ─▶ POST ─▶ record in a file
//
// Invariants:
//
//	N1  Notifications are delivered at least once, even across restarts. A feed message is
//	    acknowledged, and a condition is recorded, only after the receiver has accepted the post.
//	N2  An ongoing condition is notified again after a day, and not before.
//	N3  No notification contains a payload, a resource, a secret or a means of approval.
//	N4  After a failed post, no message is posted until the backoff or Retry-After has passed.
//	N5  A burst of effects leads to a few separate messages, and then to summaries.
package notify
