AllCops:
  TargetRubyVersion: 3.1
  NewCops: enable
  SuggestExtensions: false

Layout/LineLength:
  Max: 100

Metrics/AbcSize:
  Max: 25
  Exclude: [test/*]

Metrics/ClassLength:
  Exclude: [test/*]

Metrics/CyclomaticComplexity:
  Max: 8

Metrics/MethodLength:
  Max: 15

Metrics/ModuleLength:
  Exclude: [test/*]

Style/Documentation:
  Exclude: [test/*]

# A page's block in the tests takes one argument or two.
Style/SymbolProc:
  Exclude: [test/*]

# Rails writes strings in this way.
Style/StringLiterals:
  EnforcedStyle: double_quotes

Style/StringLiteralsInInterpolation:
  EnforcedStyle: double_quotes
