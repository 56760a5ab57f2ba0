// Package notify sends notifications to people through a webhook, ntfy or Slack.
//
//	EFFECT_FEED ──durable consumer──▶ still needs attention? ─▶ POST ─▶ acknowledge
//	findings, polled every 5 s ─────▶ not notified recently? ─▶ POST ─▶ record in a file
//
// Invariants:
//
//	N1  Notifications are delivered at least once, even across restarts. A feed message is
//	    acknowledged, or a condition is marked as reported, only after the receiver has accepted
//	    the notification.
//	N2  The notification for an ongoing condition is repeated after a day, but no sooner. One of
//	    the kind "attention" can be repeated after an hour. The deadline of a resubmission is not repeated.
//	N3  A notification never contains a payload, a secret or anything that is sufficient to approve
//	    an effect. It has an effect's amount and resource only if the receiver asks for details.
//	N4  After a failed post, nothing is posted to that receiver until the backoff or
//	    Retry-After delay has passed.
//	N5  A burst of effects produces a few individual messages, followed by summaries.
//	N6  Each receiver has its own consumer and backoff, so one that fails delays no other.
//	N7  A receiver with groups learns only about effects that a member can approve or has approved.
//	N8  Users' text is never interpreted as markup.
//	N9  Steps that are dropped together produce one summary, with the total of their tenant.
//	N10 The kind "attention" covers every item and finding that no other subscribed kind reports.
//
// A message of the kind `refused` or `unsent` has the step's recommended remedy.
package notify
