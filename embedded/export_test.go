package embedded

// OnStep registers f to be called after each archiving or migration step. If f returns an error,
// the operation stops.
func (o *Options) OnStep(f func(step string) error) { o.step = f }
