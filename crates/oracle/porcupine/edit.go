package main

import (
	"sort"
	"strconv"
	"strings"
)

// edited is the item after a Redis command on a hash or a signed counter, and the reply; false if
// the item is of another kind. Such a key has no time to live. A hash is "a=1,b=2", sorted by name.
func (it item) edited(edit fields) (item, int64, bool) {
	if edit.Verb == "incrby" {
		var count int64
		if it.present {
			var err error
			if count, err = strconv.ParseInt(it.value, 10, 64); err != nil {
				return it, 0, false
			}
		}
		count += edit.Number
		return it.lasting(strconv.FormatInt(count, 10)), count, true
	}
	hash, ok := it.hash()
	if !ok {
		return it, 0, false
	}
	old, had := hash[edit.Field]
	var reply int64
	switch edit.Verb {
	case "hincrby":
		reply = old + edit.Number
		hash[edit.Field] = reply
	case "hset":
		hash[edit.Field] = edit.Number
		if !had {
			reply = 1
		}
	case "hdel":
		delete(hash, edit.Field)
		if had {
			reply = 1
		}
	default:
		panic("unknown edit " + edit.Verb)
	}
	if len(hash) == 0 {
		return it.absent(), reply, true
	}
	var pairs []string
	for name, value := range hash {
		pairs = append(pairs, name+"="+strconv.FormatInt(value, 10))
	}
	sort.Strings(pairs)
	return it.lasting(strings.Join(pairs, ",")), reply, true
}

// hash is the fields of the item; false if it is no hash.
func (it item) hash() (map[string]int64, bool) {
	hash := map[string]int64{}
	if !it.present {
		return hash, true
	}
	for pair := range strings.SplitSeq(it.value, ",") {
		name, text, _ := strings.Cut(pair, "=")
		value, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return nil, false
		}
		hash[name] = value
	}
	return hash, true
}

// lasting is the item with a new value that never expires.
func (it item) lasting(value string) item {
	it.deadlineMin, it.deadlineMax = never, never
	return it.version(value)
}
