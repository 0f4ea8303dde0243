{{/* Templates must accept missing values, because `helm upgrade --reuse-values` omits new defaults. */}}

{{/* The name of the objects. A subchart adds its own name to the release's, unless its nodes already run under
the release's name: under a new name they would be a new, empty cluster. */}}
{{- define "raftcached.name" -}}
{{- $name := .Release.Name -}}
{{- if .Values.fullnameOverride -}}
{{- $name = .Values.fullnameOverride -}}
{{- else if .Values.nameOverride -}}
{{- $name = printf "%s-%s" $name .Values.nameOverride -}}
{{- else if contains "/charts/" .Template.BasePath -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $isOfRelease := eq $name (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $set) -}}
{{- if not (and $isOfRelease (contains "RAFTCACHED_JOIN" (toJson $set))) -}}
{{- $name = printf "%s-%s" $name .Chart.Name -}}
{{- end -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* The name of a shard's objects, from the name above and the shard's number. */}}
{{- define "raftcached.shard" -}}
{{ first . }}{{ with last . }}-shard{{ . }}{{ end }}
{{- end -}}

{{/* Peer addresses of a shard's first nodes, from its name and `replicas`. Further nodes join these, so that
a change of `replicas` above three restarts no node. */}}
{{- define "raftcached.peers" -}}
{{- $name := first . -}}
{{- $peers := list -}}
{{- range until (int (max 1 (min 3 (last .)))) -}}
{{- $peers = append $peers (printf "%s-%d.%s-nodes:21211" $name . $name) -}}
{{- end -}}
{{- join "," $peers -}}
{{- end -}}

{{/* An image, from the values and its name. A name without a registry gets the global one. */}}
{{- define "raftcached.image" -}}
{{- $registry := dig "imageRegistry" "" ((first .).global | default dict) -}}
{{- if and $registry (not (regexMatch "^([^/]*[.:][^/]*|localhost)/" (last .))) }}{{ $registry }}/{{ end }}{{ last . }}
{{- end -}}

{{/* The labels of an object, from the chart's context and the value of `app`. */}}
{{- define "raftcached.labels" -}}
{{- merge (dict "app" (last .)) ((first .).Values.commonLabels | default dict) | toJson -}}
{{- end -}}

{{/* The labels of a pod, from the values and the labels that selectors need. */}}
{{- define "raftcached.pod-labels" -}}
{{- $values := first . -}}
{{- merge (last .) ($values.podLabels | default dict) ($values.commonLabels | default dict) | toJson -}}
{{- end -}}

{{/* The metadata of a pod, from the values, its init containers and the labels that selectors need. */}}
{{- define "raftcached.pod-metadata" -}}
{{- $own := dict "prometheus.io/scrape" "true" "prometheus.io/port" "31212" -}}
{{- if index . 1 -}}
{{- /* Beside an init container, each `kubectl exec` would print a line before the verdict. */ -}}
{{- $container := hasKey (last .) "raftcached-agent" | ternary "agent" "raftcached" -}}
{{- $_ := set $own "kubectl.kubernetes.io/default-container" $container -}}
{{- end -}}
labels: {{ include "raftcached.pod-labels" . }}
annotations:
  {{- merge (dict) ((first .).podAnnotations | default dict) $own | toYaml | nindent 2 }}
{{- end -}}

{{/* The optional fields of a pod, from the values and the fields that differ between nodes and agents. */}}
{{- define "raftcached.pod-fields" -}}
{{- $values := first . -}}
{{- $secrets := list -}}
{{- range concat ($values.imagePullSecrets | default list) (dig "imagePullSecrets" list ($values.global | default dict) | default list) -}}
{{- $secrets = append $secrets (ternary (dict "name" .) . (kindIs "string" .)) -}}
{{- end -}}
{{- $shared := dict "imagePullSecrets" (uniq $secrets) "priorityClassName" $values.priorityClassName "serviceAccountName" $values.serviceAccountName -}}
enableServiceLinks: false
{{- if kindIs "bool" $values.automountServiceAccountToken }}
automountServiceAccountToken: {{ $values.automountServiceAccountToken }}
{{- end }}
{{- range $field, $value := merge (last .) $shared }}
{{- if $value }}
{{ toYaml (dict $field $value) }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Keeps the nodes of a shard apart, from its name. Zones are no spread constraint, because the scheduler would
then not spread over machines without a zone label. */}}
{{- define "raftcached.anti-affinity" -}}
preferredDuringSchedulingIgnoredDuringExecution:
{{- range list (list 20 "kubernetes.io/hostname") (list 100 "topology.kubernetes.io/zone") }}
  - weight: {{ first . }}
    podAffinityTerm:
      topologyKey: {{ last . }}
      labelSelector:
        matchLabels: {app: {{ $ }}}
{{- end }}
{{- end -}}

{{/* A security context, from the chart's context, the default fields and the user's fields. */}}
{{- define "raftcached.security" -}}
{{- $top := first . -}}
{{- $fields := index . 1 -}}
{{- range $field, $value := last . -}}
{{- $_ := set $fields $field $value -}}
{{- if kindIs "invalid" $value }}{{ $_ := unset $fields $field }}{{ end -}}
{{- end -}}
{{- $adapt := ((($top.Values.global).compatibility).openshift).adaptSecurityContext | toString -}}
{{- $isOpenShift := $top.Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
{{- if or (eq $adapt "force") (and (eq $adapt "auto") $isOpenShift) -}}
{{- $fields = omit $fields "fsGroup" "runAsUser" "runAsGroup" -}}
{{- end -}}
{{- dig "enabled" true $fields | ternary (omit $fields "enabled") dict | toYaml -}}
{{- end -}}

{{/* The security context of a pod, from the chart's context and whether it may have a disk. */}}
{{- define "raftcached.pod-security" -}}
{{- $fields := dict "runAsNonRoot" true "fsGroup" 11211 -}}
{{- $_ := set $fields "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- if last . }}{{ $_ := set $fields "fsGroupChangePolicy" "OnRootMismatch" }}{{ end -}}
{{- include "raftcached.security" (list (first .) $fields (first .).Values.podSecurityContext) -}}
{{- end -}}

{{- define "raftcached.container-security" -}}
{{- $fields := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true -}}
{{- $_ := set $fields "capabilities" (dict "drop" (list "ALL")) -}}
{{- include "raftcached.security" (list . $fields .Values.containerSecurityContext) -}}
{{- end -}}

{{/* The storageClassName of a shard, from the chart's context and the shard's name. A StatefulSet that exists
ignores the global class, because Kubernetes refuses to change it. */}}
{{- define "raftcached.storage-class" -}}
{{- $top := first . -}}
{{- $class := dig "storageClass" "" ($top.Values.global | default dict) -}}
{{- range dig "spec" "volumeClaimTemplates" list (lookup "apps/v1" "StatefulSet" $top.Release.Namespace (last .)) -}}
{{- $class = ternary (.spec.storageClassName | default "-") "" (hasKey .spec "storageClassName") -}}
{{- end -}}
{{- with $top.Values.storageClass | default $class -}}
{{- ternary "" . (eq . "-") | quote -}}
{{- end -}}
{{- end -}}

{{/* A quantity of Kubernetes, such as 4Gi or 1.5G, in MiB. */}}
{{- define "raftcached.mebibytes" -}}
{{- $units := dict "m" 1e-3 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $number := regexFind "^[0-9.]+" . -}}
{{- divf (mulf $number (get $units (trimPrefix $number .))) 1048576 | int64 -}}
{{- end -}}

{{/* Refuses a name under which the nodes of an installed release could start anew, without their items. */}}
{{- define "raftcached.check-name" -}}
{{- $name := include "raftcached.name" . -}}
{{- if not (contains "/charts/" .Template.BasePath) -}}
{{- if and .Release.IsUpgrade (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) -}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
{{- if and .spec.replicas (eq $.Release.Name (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .)) -}}
{{- fail (printf "the nodes run as %s, and would start empty as %s: set fullnameOverride=%s, or scale them to 0 to give their items up" .metadata.name $name .metadata.name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- else if not (or .Values.fullnameOverride .Values.nameOverride) -}}
{{- /* With a cluster, even an empty list has fields. */ -}}
{{- if not (lookup "apps/v1" "StatefulSet" .Release.Namespace "") -}}
{{- fail (printf "without access to the cluster, a subchart cannot see the name of its nodes, and under another name they would start empty: set %s.fullnameOverride=%s if a StatefulSet of that name has the nodes (installed with version 0.1), and otherwise %s.fullnameOverride=%s" .Chart.Name .Release.Name .Chart.Name $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Refuses values that cannot work, or that would lose items. */}}
{{- define "raftcached.check" -}}
{{- include "raftcached.check-name" . -}}
{{- $name := include "raftcached.name" . -}}
{{- $shards := int (.Values.shards | default 1) -}}
{{- $next := include "raftcached.shard" (list $name $shards) -}}
{{- if dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $next) -}}
{{- fail (printf "%s may hold keys: run raftcached shrink for it, and then scale it to 0" $next) -}}
{{- end -}}
{{- $longest := include "raftcached.shard" (list $name (sub $shards 1)) -}}
{{- if gt (len $longest) 52 -}}
{{- fail (printf "%s has more than the 52 characters that a StatefulSet may have: set fullnameOverride" $longest) -}}
{{- end -}}
{{- include "raftcached.check-access" . -}}
{{- include "raftcached.check-choices" . -}}
{{- /* A release that already runs with this memory stays upgradable, and an expanded volume counts. */ -}}
{{- $memory := int .Values.memory -}}
{{- $running := toJson (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
{{- $size := include "raftcached.disk" . -}}
{{- if and $size (not .Values.allowSmallDisk) (not (contains (printf `"RAFTCACHED_MEMORY_LIMIT","value":"%d"` $memory) $running)) -}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) -}}
{{- $disk := dig "spec" "resources" "requests" "storage" $size $claim -}}
{{- /* Two snapshots, the log between them, and two segments: see docs/design/disks.md. */ -}}
{{- $needed := add (mul 3 $memory) 128 -}}
{{- if lt (int64 (include "raftcached.mebibytes" $disk)) $needed -}}
{{- fail (printf "a disk of %s is too small for memory=%d, which needs %dMi: plan four times the memory, or set allowSmallDisk=true for a release that already has this disk" $disk $memory $needed) -}}
{{- end -}}
{{- end -}}
{{- end -}}
