# What SLUICE_LOG and the chart's value logLevel may say. Both are tested with these.
accepted:
- info
- WARN
- "off"
- "4"
- "info,sluice=debug"
- "info, kube_client=trace"
- "info,"
- sluice
- kube=debug
- sluice::controller=trace
- "hyper_util=off,debug"
- "info,reqwest=off"
- "sluice="
- "[HTTP]=debug"
refused:
- warning
- verbose
- "info,warning"
- "6"
- "sluice=warning"
- slucie=debug
- "info debug"
- "info;sluice=debug"
- "-1"
