package agent

// events returns the events about an object, as "reason message".
func (s *testAgent) events(name string) []string {
	var list []string
	for _, e := range s.a.events.List() {
		if e.InvolvedObject.Name == name {
			list = append(list, e.Reason+" "+e.Message)
		}
	}
	return list
}

func (s *testAgent) eventCounts(name string) map[string]int {
	out := map[string]int{}
	for _, e := range s.a.events.List() {
		if e.InvolvedObject.Name == name {
			out[e.Reason] += int(e.Count)
		}
	}
	return out
}

// annotations returns the annotations of an object's newest event with the given reason.
func (s *testAgent) annotations(name, reason string) map[string]string {
	var out map[string]string
	for _, e := range s.a.events.List() {
		if e.InvolvedObject.Name == name && e.Reason == reason {
			out = e.Annotations
		}
	}
	return out
}

// eventsWithReason returns an object's events with the given reason.
func (s *testAgent) eventsWithReason(name, reason string) []string {
	var out []string
	for _, text := range s.events(name) {
		if len(text) > len(reason) && text[:len(reason)] == reason {
			out = append(out, text)
		}
	}
	return out
}
