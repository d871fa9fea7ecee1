version: v2
lint:
  # Released names stay as they are, so the rules about naming do not apply.
  use: [BASIC]
  except:
    - DIRECTORY_SAME_PACKAGE
    - IMPORT_NO_PUBLIC
    - PACKAGE_DIRECTORY_MATCH
  ignore: [etcd]
breaking:
  use: [FILE]
