package embedded

// OnStep makes archiving and migrations call f after each step, and stop if it returns an error.
func (o *Options) OnStep(f func(step string) error) { o.step = f }
