package events

import "github.com/effectd/effectd/events/testkit/tiertest"

func init() { tiertest.Rapid(tiertest.Pick(30, 100, 1000)) }
