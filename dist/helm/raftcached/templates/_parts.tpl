{{/* The name of a shard's objects, from the release's name and the shard's number. */}}
{{- define "shard" -}}
{{ first . }}{{ with last . }}-shard{{ . }}{{ end }}
{{- end -}}

{{/* Peer addresses of a shard's first nodes, from its name and `replicas`. Further nodes join these, so that
a change of `replicas` above three restarts no node. */}}
{{- define "peers" -}}
{{- $name := first . -}}
{{- $peers := list -}}
{{- range until (int (max 1 (min 3 (last .)))) -}}
{{- $peers = append $peers (printf "%s-%d.%s-nodes:21211" $name . $name) -}}
{{- end -}}
{{- join "," $peers -}}
{{- end -}}

{{- define "container-security" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end -}}
